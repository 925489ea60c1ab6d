// Runs one worker's state machine on the stream thread: feeds it the events of the streams, the application and the clock.

import type { MessagePort } from "node:worker_threads";
import { asHQueueError, HQueueError } from "../errors";
import * as F from "../fields";
import { Brokers } from "../net/brokers";
import { afterTimeout, now } from "../time";
import { Attacher, type Attachment } from "./attacher";
import { describeJob } from "./frames";
import { Health } from "./health";
import { type Handlers, Machine } from "./machine";
import { type Hiring, type Offer, type ToApplication, toPlain, type ToStreams } from "./mail";
import { Owners } from "./owners";
import type { Failure, Push } from "./push";
import { Starts } from "./starts";
import type { Stream, StreamEvents } from "./stream";
import type { Subscription } from "./subscription";

/** A quarter of the time after which a push is slow. */
const TICK_MS = 50;

export class Driver {
  readonly #port: MessagePort;
  readonly #subscription: Subscription;
  readonly #starts: Starts;
  readonly #health: Health;
  readonly #machine: Machine;
  readonly #owners: Owners;
  /** The slots whose offer has no result yet. */
  readonly #offered = new Set<number>();
  readonly #unposted: Offer[] = [];
  #phase: "starting" | "running" | "draining" | "givingUp" | "stopped" = "starting";
  #ticker: NodeJS.Timeout | undefined;
  #isFlushScheduled = false;
  /** Set if the worker is retiring because of a hung job. */
  #hung: HQueueError | undefined;
  #cancelDrainTimeout: (() => void) | undefined;

  readonly #streamEvents: StreamEvents = {
    received: (stream, frame, connections) => {
      this.#followConcurrency(connections);
      this.#machine.received(stream.lane, frame, now());
      this.#scheduleFlush();
    },
    ownersChanged: () => this.#review(),
    lost: (stream, error) => {
      this.#owners.remove(stream);
      this.#machine.lost(stream.lane, stream.connection.isEndedByBroker, now());
      if (this.#phase === "running" && !this.#isOutdated(stream)) this.#health.lost(stream.connection.address, error);
      this.#review();
    },
  };

  constructor({ port, settings, subscription, starts }: Hiring) {
    const brokers = new Brokers(settings);
    const jobsToReport = () => this.#machine.jobsToReport(now());
    this.#port = port;
    this.#subscription = subscription;
    this.#starts = new Starts(starts);
    this.#health = new Health(subscription.label, (mail) => port.postMessage(mail));
    const handlers: Handlers = {
      offer: (slot, push, from, startBy) => this.#offer(slot, push, from, startBy),
      seal: (slot) => this.#starts.seal(slot),
      abandon: (slot, push, id, runningMs) => this.#abandon(slot, push, id, runningMs),
      refused: (push, why) => {
        const job = describeJob(push, 0);
        if (job.isLastAttempt) this.#post({ kind: "failedForGood", job, why });
      },
    };
    this.#machine = new Machine(subscription.concurrency, handlers, subscription.stopOnHang);
    this.#owners = new Owners(brokers, new Attacher(brokers, subscription, jobsToReport), {
      wantsStreams: () => this.#wantsStreams(),
      hasJobsToReport: () => this.#machine.hasJobsToReport(now()),
      opened: (stream, attachment) => this.#open(stream, attachment),
      failed: (address, error) => {
        this.#health.failed(address, "cannot attach, and keeps trying", error);
        this.#review();
      },
    });
  }

  start(): void {
    this.#port.on("message", (mail: ToStreams) => {
      this.#collect();
      if (mail === "collect") return this.#scheduleFlush();
      if (mail.kind === "drain") return this.#close();
      if (mail.kind === "giveUp") return this.#giveUp();
      if (mail.kind === "addTask") this.#subscription.tasks?.push(mail.task);
      else this.#finish(mail.slot, mail.consumed, mail.failure);
      this.#scheduleFlush();
    });
    this.#port.on("close", () => this.#stop());
    // This lets the application's thread compare the clocks before the first job.
    this.#postOffers();
    this.#owners.start().catch((error) => this.#stop(asHQueueError(error)));
  }

  #post(mail: ToApplication): void {
    this.#port.postMessage(mail);
  }

  #offer(slot: number, push: Push, from: number, startBy: number): void {
    const { buffer, byteOffset, length } = push.encoded;
    this.#starts.open(slot, from);
    this.#offered.add(slot);
    this.#unposted.push([slot, Buffer.from(buffer, byteOffset, length).toString("latin1"), from, startBy]);
  }

  #postOffers(): void {
    this.#post({ kind: "offers", sentAt: now(), offers: this.#unposted.splice(0) });
  }

  #collect(): void {
    const time = now();
    for (const slot of this.#offered) {
      const consumed = this.#starts.consumed(slot);
      if (consumed !== undefined) this.#finish(slot, consumed, undefined);
      else this.#machine.progressed(slot, this.#starts.progress(slot), time);
    }
  }

  #finish(slot: number, consumed: number, failure: Failure | undefined): void {
    this.#offered.delete(slot);
    this.#machine.finished(slot, consumed, failure, now());
  }

  #abandon(slot: number, push: Push, id: string, runningMs: number): void {
    const what = `a job was given up after ${(runningMs / 1000).toFixed(1)} s`;
    const why = `${what}: partition ${push.partition}, id ${id}`;
    const job = describeJob(push, push.ids.indexOf(id));
    // A job that a drain leaves unfinished is delivered again.
    if (job.isLastAttempt && this.#phase !== "givingUp") this.#post({ kind: "failedForGood", job, why: what });
    else this.#health.log("warn", `${why} (job ${job.jobId})`);
    this.#post({ kind: "abandon", slot, why });
  }

  /** A broker learns the tasks only in an attach, so a stream that lacks one is closed and opened again. */
  #isOutdated(stream: Stream): boolean {
    return stream.taskCount < (this.#subscription.tasks?.length ?? 0);
  }

  #open(stream: Stream, { reply, registered }: Attachment): void {
    if (this.#phase === "stopped") {
      // Without `detach`, the broker would take this for a crash.
      stream.lane.detach();
      stream.flush();
      return stream.connection.close();
    }
    if (this.#phase === "starting") this.#phase = "running";
    this.#health.attached(reply.texts(F.ATTACHED_WARNINGS));
    this.#machine.opened(stream.lane, registered, now());
    this.#followConcurrency(reply.number(F.ATTACHED_CONNECTIONS));
    this.#review();
    this.#post({ kind: "attached", knowsTasks: reply.bool(F.ATTACHED_KNOWS_TASKS) });
    stream.start(this.#streamEvents);
  }

  #followConcurrency(connections: number | undefined): void {
    if (connections && this.#subscription.isDefaultConcurrency) this.#machine.concurrencyChanged(connections, now());
  }

  #wantsStreams(): boolean {
    if (this.#phase === "draining") return this.#machine.hasRunningOrphans || this.#machine.owesResults(now());
    return this.#phase === "running";
  }

  /** Reacts to a change of the streams or the owners, and to the passing of time. */
  #review(): void {
    if (this.#phase === "running") this.#health.update(this.#owners.isAttachedToAll, this.#machine.isClogged(now()));
    if (this.#wantsStreams()) this.#owners.follow();
    this.#scheduleFlush();
  }

  /** The offers of one turn of the event loop share a mail, and its results share a frame. */
  #scheduleFlush(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    setImmediate(() => {
      this.#isFlushScheduled = false;
      if (this.#phase === "stopped") return;
      if (this.#unposted.length > 0) this.#postOffers();
      for (const stream of this.#owners.streams) {
        stream.flush();
        if (this.#phase === "running" && this.#isOutdated(stream)) stream.connection.close();
      }
      const isDetached = this.#phase === "draining" && this.#owners.streams.size === 0;
      if (isDetached && this.#machine.isIdle(now()) && !this.#machine.owesResults(now())) return this.#stop();
      if (isDetached || this.#machine.needsTicks) this.#ticker ??= setTimeout(() => this.#tick(), TICK_MS);
    });
  }

  #tick(): void {
    this.#ticker = undefined;
    this.#collect();
    this.#machine.tick(now());
    if (this.#subscription.stopOnHang) this.#advanceRetirement();
    this.#review();
  }

  /** A hang must cut off no healthy job, so the timeout of its drain starts only when none is left. */
  #advanceRetirement(): void {
    if (this.#phase === "running" && !this.#hung) this.#retireIfHung();
    if (this.#phase === "running" && this.#machine.isDrainDue(now())) {
      this.#post({ kind: "draining" });
      this.#drain();
    }
    if (this.#phase === "draining" && this.#machine.isIdle(now())) this.#limitDrain();
  }

  #retireIfHung(): void {
    const run = this.#machine.firstHung(now());
    if (!run) return;
    const job = `partition ${run.push.partition}, id ${run.lastId}`;
    this.#hung = new HQueueError("HUNG", `a job of ${this.#subscription.label} was given up and has not returned: ${job}`);
    this.#health.log("warn", "a job hangs, so the worker will end when its other jobs have finished");
    this.#machine.retire();
  }

  /** The application has told the worker to stop. */
  #close(): void {
    if (this.#phase === "starting") return this.#stop();
    if (this.#phase === "running") this.#drain();
    if (this.#phase === "draining") this.#limitDrain();
  }

  #drain(): void {
    this.#phase = "draining";
    this.#machine.drain(now());
    this.#review();
  }

  #limitDrain(): void {
    this.#cancelDrainTimeout ??= afterTimeout(this.#subscription.drainTimeoutMs, () => this.#giveUp());
  }

  #giveUp(): void {
    if (this.#phase !== "draining") return;
    this.#phase = "givingUp";
    this.#collect();
    const isIdle = this.#machine.isIdle(now());
    this.#machine.giveUp(now());
    this.#stop(isIdle ? undefined : new HQueueError("TIMEOUT", `the drain of ${this.#subscription.label} left jobs unfinished`));
  }

  #stop(failure?: HQueueError): void {
    if (this.#phase === "stopped") return;
    this.#phase = "stopped";
    clearTimeout(this.#ticker);
    this.#cancelDrainTimeout?.();
    for (const stream of this.#owners.streams) {
      stream.flush();
      stream.connection.close();
    }
    const error = this.#hung ?? failure;
    this.#post({ kind: "stopped", ...(error && { error: toPlain(error) }) });
  }
}
