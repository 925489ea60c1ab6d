// Runs one worker on the stream thread: starts its slot groups, feeds them the application's mail and the clock, and drains them together.

import type { MessagePort } from "node:worker_threads";
import { asHQueueError, HQueueError } from "../errors";
import * as F from "../fields";
import { Brokers } from "../net/brokers";
import { afterTimeout, now } from "../time";
import type { Struct } from "../wire/reader";
import { Health } from "./health";
import type { Machine } from "./machine";
import { type Hiring, type Offer, type ToApplication, toPlain, type ToStreams } from "./mail";
import { type GroupContext, type Phase, SlotGroup } from "./slot-group";
import { groupOf, Starts } from "./starts";
import type { Stream } from "./stream";
import { forReservation, type Subscription, type WorkerTask } from "./subscription";

/** A quarter of the time after which a push is slow. */
const TICK_MS = 50;
/** Keeps a line of the log to about 2 KiB. */
const MAX_LOGGED_JOBS = 100;

export class Driver {
  readonly #port: MessagePort;
  readonly #subscription: Subscription;
  readonly #starts: Starts;
  readonly #health: Health;
  readonly #context: GroupContext;
  readonly #groups: [main: SlotGroup, ...reserved: SlotGroup[]];
  readonly #unposted: Offer[] = [];
  #phase: Phase = "starting";
  /** The address of the last successful attach. */
  #lastBroker: string | undefined;
  #ticker: NodeJS.Timeout | undefined;
  #isFlushScheduled = false;
  /** Set if the worker is ending by itself, because a job hangs or a slot group was refused. */
  #fatal: HQueueError | undefined;
  #cancelDrainTimeout: (() => void) | undefined;

  constructor({ port, settings, subscription, starts }: Hiring) {
    this.#port = port;
    this.#subscription = subscription;
    this.#starts = new Starts(starts);
    this.#health = new Health(subscription.label, (mail) => port.postMessage(mail));
    this.#context = {
      brokers: new Brokers(settings),
      cluster: {},
      starts: this.#starts,
      health: this.#health,
      phase: () => this.#phase,
      post: (mail) => this.#post(mail),
      offer: (offer) => this.#unposted.push(offer),
      attached: (stream, reply) => this.#attached(stream, reply),
      review: () => this.#review(),
      scheduleFlush: () => this.#scheduleFlush(),
    };
    this.#groups = [new SlotGroup(0, subscription, this.#context)];
  }

  start(): void {
    this.#port.on("message", (mail: ToStreams) => {
      if (Array.isArray(mail)) return this.#collectSlots(mail);
      if (mail.kind !== "failed") this.#collect();
      if (mail.kind === "drain") return this.#close();
      if (mail.kind === "giveUp") return this.#giveUp();
      if (mail.kind === "addTask") this.#addTask(mail.task);
      else this.#groups[groupOf(mail.slot)]?.finish(mail.slot, mail.consumed, mail.failure);
      this.#scheduleFlush();
    });
    this.#port.on("close", () => this.#stop());
    // This lets the application's thread compare the clocks before the first job.
    this.#postOffers();
    this.#groups[0].owners.start().catch((error) => this.#stop(asHQueueError(error)));
  }

  #post(mail: ToApplication): void {
    this.#port.postMessage(mail);
  }

  #postOffers(): void {
    this.#post({ kind: "offers", sentAt: now(), offers: this.#unposted.splice(0) });
  }

  #collect(): void {
    for (const group of this.#groups) group.collectAll(now());
  }

  #collectSlots(slots: readonly number[]): void {
    const time = now();
    for (const slot of slots) this.#groups[groupOf(slot)]?.collect(slot, time);
    this.#scheduleFlush();
  }

  #attached(stream: Stream, reply: Struct): void {
    if (this.#phase === "starting") this.#phase = "running";
    this.#lastBroker = stream.connection.address;
    this.#health.attached(reply.texts(F.ATTACHED_WARNINGS));
    this.#reserveSlots();
    this.#review();
    this.#post({ kind: "attached" });
  }

  #addTask(task: WorkerTask): void {
    if (task.schedule) this.#subscription.schedules.push(task.schedule);
    if (task.slots === undefined) this.#subscription.tasks?.push(task.encoded);
    else this.#subscription.reservations.push(task);
    this.#reserveSlots();
    this.#review();
  }

  /** Starts a group for each reservation that has none yet. */
  #reserveSlots(): void {
    if (this.#lastBroker === undefined || this.#phase !== "running") return;
    for (const task of this.#subscription.reservations.splice(0)) {
      this.#post({ kind: "addSlots", memory: this.#starts.grow() });
      const group = new SlotGroup(this.#groups.length, forReservation(this.#subscription, task), this.#context);
      this.#groups.push(group);
      group.owners.startAt(this.#lastBroker).catch((error) => this.#fail(asHQueueError(error)));
    }
  }

  #fail(error: HQueueError): void {
    if (this.#phase !== "running") return;
    this.#fatal ??= error;
    this.#post({ kind: "draining" });
    this.#close();
  }

  #everyMachine(holds: (machine: Machine) => boolean): boolean {
    return this.#groups.every(({ machine }) => holds(machine));
  }

  #isIdle(): boolean {
    return this.#everyMachine((machine) => machine.isIdle(now()));
  }

  /** Reacts to a change of the streams or the owners, and to the passing of time. */
  #review(): void {
    if (this.#phase === "running") {
      const isAttachedToAll = this.#groups.every(({ owners }) => owners.isAttachedToAll);
      const isClogged = this.#groups.some(({ machine }) => machine.isClogged(now()));
      this.#health.update(isAttachedToAll, isClogged);
    }
    for (const group of this.#groups) group.followOwners();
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
      for (const group of this.#groups) group.flush();
      const isDetached = this.#phase === "draining" && this.#groups.every(({ owners }) => owners.streams.size === 0);
      if (isDetached && this.#isIdle() && this.#everyMachine((machine) => !machine.owesResults(now()))) return this.#stop();
      const needsTicks = this.#phase === "draining" || this.#groups.some(({ machine }) => machine.needsTicks);
      if (needsTicks) this.#ticker ??= setTimeout(() => this.#tick(), TICK_MS);
    });
  }

  #tick(): void {
    this.#ticker = undefined;
    this.#collect();
    for (const { machine } of this.#groups) machine.tick(now());
    if (this.#subscription.endAt !== "never") this.#advanceRetirement();
    this.#review();
  }

  /** A hang must cut off no healthy job, so the timeout of its drain starts only when none is left. */
  #advanceRetirement(): void {
    if (this.#phase === "running" && !this.#fatal) this.#retireIfHung();
    if (this.#phase === "running" && this.#everyMachine((machine) => machine.isDrainDue(now()))) {
      this.#post({ kind: "draining" });
      this.#drain();
    }
    if (this.#phase === "draining" && this.#isIdle()) this.#limitDrain();
  }

  #retireIfHung(): void {
    const run = this.#groups.map(({ machine }) => machine.fatalHang(now())).find(Boolean);
    if (!run) return;
    const job = `partition ${run.push.partition}, id ${run.lastId}`;
    this.#fatal = new HQueueError("HUNG", `a job of ${this.#subscription.label} was given up and has not returned: ${job}`);
    this.#health.log("warn", "a job hangs, so the worker will end when its other jobs have finished");
    for (const { machine } of this.#groups) machine.retire();
  }

  /** The application has told the worker to stop. */
  #close(): void {
    if (this.#phase === "starting") return this.#stop();
    if (this.#phase === "running") this.#drain();
    if (this.#phase === "draining") this.#limitDrain();
  }

  #drain(): void {
    this.#phase = "draining";
    for (const { machine } of this.#groups) machine.drain(now());
    this.#review();
  }

  #limitDrain(): void {
    this.#cancelDrainTimeout ??= afterTimeout(this.#subscription.drainTimeoutMs, () => this.#giveUp());
  }

  #giveUp(): void {
    if (this.#phase !== "draining") return;
    this.#phase = "givingUp";
    this.#collect();
    const isIdle = this.#isIdle();
    for (const { machine } of this.#groups) machine.giveUp(now());
    this.#stop(isIdle ? undefined : new HQueueError("TIMEOUT", `the drain of ${this.#subscription.label} left jobs unfinished`));
  }

  #stop(failure?: HQueueError): void {
    if (this.#phase === "stopped") return;
    this.#phase = "stopped";
    clearTimeout(this.#ticker);
    this.#cancelDrainTimeout?.();
    for (const group of this.#groups) group.flush();
    this.#warnOfUnreported();
    const error = this.#fatal ?? failure;
    this.#post({ kind: "stopped", ...(error && { error: toPlain(error) }) });
  }

  #warnOfUnreported(): void {
    const ids = this.#groups.flatMap(({ machine }) => machine.unreported(now()));
    if (ids.length === 0) return;
    const listed = ids.slice(0, MAX_LOGGED_JOBS).join(" ");
    this.#health.log("warn", `could not report finished jobs to a broker, so they may run again: total ${ids.length}, job ids ${listed}`);
  }
}
