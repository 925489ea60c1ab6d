// A set of slots with its own state machine and streams, which the brokers see as one worker. A worker has a main group, and one more
// for each task that has its own slots.

import * as F from "../fields";
import type { Brokers } from "../net/brokers";
import { now } from "../time";
import type { Struct } from "../wire/reader";
import { Attacher, type Attachment, type Cluster } from "./attacher";
import { describeJob } from "./frames";
import type { Health } from "./health";
import { MAX_CONCURRENCY } from "./lane";
import { type Handlers, Machine } from "./machine";
import type { Offer, ToApplication } from "./mail";
import { Owners } from "./owners";
import type { Failure, Push } from "./push";
import { hasReachedLimit } from "./run-limit";
import type { Starts } from "./starts";
import type { Stream, StreamEvents } from "./stream";
import type { Subscription } from "./subscription";

export type Phase = "starting" | "running" | "draining" | "givingUp" | "stopped";

/** What the groups of a worker share. */
export interface GroupContext {
  readonly brokers: Brokers;
  readonly cluster: Cluster;
  readonly starts: Starts;
  readonly health: Health;
  phase(): Phase;
  post(mail: ToApplication): void;
  offer(offer: Offer): void;
  /** `reply` is the TAttached. */
  attached(stream: Stream, reply: Struct): void;
  review(): void;
  scheduleFlush(): void;
}

export class SlotGroup {
  readonly machine: Machine;
  readonly owners: Owners;
  /** The machine numbers its slots from 0. Everywhere else, they are numbered across all groups. */
  readonly #firstSlot: number;
  readonly #subscription: Subscription;
  readonly #context: GroupContext;
  /** The slots whose offer has no result yet. */
  readonly #offered = new Set<number>();

  readonly #streamEvents: StreamEvents = {
    received: (stream, frame, connections) => {
      this.#followConcurrency(connections);
      this.machine.received(stream.lane, frame, now());
      this.#context.scheduleFlush();
    },
    skipped: (job, why) => this.#context.post({ kind: "failedForGood", job, why }),
    ownersChanged: () => this.#context.review(),
    lost: (stream, error) => {
      this.owners.remove(stream);
      this.machine.lost(stream.lane, stream.connection.isEndedByBroker, now());
      if (this.#context.phase() === "running" && !this.#isOutdated(stream)) this.#context.health.lost(stream.connection.address, error);
      this.#context.review();
    },
  };

  constructor(index: number, subscription: Subscription, context: GroupContext) {
    const { brokers, cluster } = context;
    const jobsToReport = () => this.machine.jobsToReport(now());
    this.#firstSlot = index * MAX_CONCURRENCY;
    this.#subscription = subscription;
    this.#context = context;
    const handlers: Handlers = {
      offer: (slot, push, from, startBy) => this.#offer(this.#firstSlot + slot, push, from, startBy),
      seal: (slot) => this.#context.starts.seal(this.#firstSlot + slot),
      abandon: (slot, push, id, runningMs) => this.#abandon(this.#firstSlot + slot, push, id, runningMs),
      refused: (push, why) => {
        const job = describeJob(push, 0);
        if (job.isLastAttempt) this.#context.post({ kind: "failedForGood", job, why });
      },
    };
    this.machine = new Machine(subscription.concurrency, handlers, subscription.endAt);
    this.owners = new Owners(brokers, new Attacher(brokers, cluster, subscription, jobsToReport), {
      wantsStreams: () => this.#wantsStreams(),
      hasJobsToReport: () => this.machine.hasJobsToReport(now()),
      opened: (stream, attachment) => this.#open(stream, attachment),
      failed: (address, error) => {
        this.#context.health.failed(address, "cannot attach, and keeps trying", error);
        this.#context.review();
      },
    });
  }

  followOwners(): void {
    if (this.#wantsStreams()) this.owners.follow();
  }

  /** Sends what is ready, and closes the streams that are of no further use. */
  flush(): void {
    const phase = this.#context.phase();
    for (const stream of this.owners.streams) {
      stream.flush();
      if (phase === "stopped" || (phase === "running" && this.#isOutdated(stream))) stream.connection.close();
    }
  }

  #offer(slot: number, push: Push, from: number, startBy: number): void {
    const { buffer, byteOffset, length } = push.encoded;
    this.#context.starts.open(slot, from);
    this.#offered.add(slot);
    this.#context.offer([slot, Buffer.from(buffer, byteOffset, length).toString("latin1"), from, startBy]);
  }

  collectAll(time: number): void {
    for (const slot of this.#offered) this.collect(slot, time);
  }

  collect(slot: number, time: number): void {
    if (!this.#offered.has(slot)) return;
    const consumed = this.#context.starts.consumed(slot);
    if (consumed !== undefined) this.finish(slot, consumed, undefined);
    else this.machine.progressed(slot - this.#firstSlot, this.#context.starts.progress(slot), time);
  }

  finish(slot: number, consumed: number, failure: Failure | undefined): void {
    this.#offered.delete(slot);
    this.machine.finished(slot - this.#firstSlot, consumed, failure, now());
  }

  #abandon(slot: number, push: Push, id: string, runningMs: number): void {
    const what = `a job was given up after ${(runningMs / 1000).toFixed(1)} s`;
    const why = `${what}: partition ${push.partition}, id ${id}`;
    const job = describeJob(push, push.ids.indexOf(id));
    // A job that a drain leaves unfinished is delivered again.
    const isLastAttempt = job.isLastAttempt && this.#context.phase() !== "givingUp";
    if (isLastAttempt && hasReachedLimit(this.#subscription, job.topic, runningMs)) this.#context.post({ kind: "failedForGood", job, why: what });
    else this.#context.health.log("warn", `${why} (job ${job.jobId})`);
    this.#context.post({ kind: "abandon", slot, why });
  }

  /** A broker learns the tasks only in an attach, so a stream that lacks one is closed and opened again. */
  #isOutdated(stream: Stream): boolean {
    return stream.taskCount < (this.#subscription.tasks?.length ?? 0);
  }

  #open(stream: Stream, { reply, registered }: Attachment): void {
    if (this.#context.phase() === "stopped") {
      // Without `detach`, the broker would take this for a crash.
      stream.lane.detach();
      stream.flush();
      return stream.connection.close();
    }
    this.machine.opened(stream.lane, registered, now());
    this.#followConcurrency(reply.number(F.ATTACHED_CONNECTIONS));
    this.#context.attached(stream, reply);
    stream.start(this.#streamEvents);
  }

  #followConcurrency(connections: number | undefined): void {
    if (connections && this.#subscription.isDefaultConcurrency) this.machine.concurrencyChanged(connections, now());
  }

  #wantsStreams(): boolean {
    if (this.#context.phase() === "draining") return this.machine.hasRunningOrphans || this.machine.owesResults(now());
    return this.#context.phase() === "running";
  }
}
