// The rules of a worker (sdk/protocol.md) as a state machine without I/O, timers or a clock.
//
// Each public method is an event. Frames collect in the lanes, from which the caller takes them, and actions go to `Handlers`.
//
//   arrives --> waits for a slot --> is offered --> runs --> result
//                    |                   |           |  after 200 ms: keeps only its running message
//                    +---- 200 ms -------+           |  stream lost or push moved: named to the brokers
//                       given back                   |  cancelled: abandoned, and hung 1 s later

import { storedJobId } from "../job-id";
import { outcomesOf } from "./history";
import { Lane, MAX_CONCURRENCY } from "./lane";
import { Memory } from "./memory";
import { Orphans } from "./orphans";
import { type BrokerFrame, BUSY, FAILED, type Failure, type Push, type Registered, type Result } from "./push";
import { Rivals } from "./rivals";
import { Run } from "./run";
import { Unconfirmed } from "./unconfirmed";

/** The application's thread, which may be blocked at any time. */
export interface Handlers {
  /** Asks it to run the push from this message on. It answers every offer with the event `finished`. */
  offer(slot: number, push: Push, from: number, startBy: number): void;
  /** Atomically keeps further messages from starting, and returns the index after the last one that has started. */
  seal(slot: number): number;
  /** Tells the handler that its job is abandoned. */
  abandon(slot: number, push: Push, id: string, runningMs: number): void;
  /** Says that the first message of a push has failed without running. */
  refused(push: Push, why: string): void;
}

/** How long a message may wait for a slot, for the event loop, or behind the other messages of its push. */
const SLOW_MS = 200;
/** How long after its last job a draining worker waits for a broker to report to. That is enough for a restart. */
const REPORT_WITHIN_MS = 5000;

const STOPPING: Failure = { kind: BUSY, reason: "the worker is stopping" };
const CONFLICT: Failure = { kind: BUSY, reason: "the worker is still handling an earlier push" };
const STILL_HUNG: Failure = { kind: FAILED, reason: "an earlier run of this job was given up and has not returned" };
/** The next process can run the job, so this costs no attempt. The wait keeps the retry from spinning until then. */
const LEFT_TO_OTHERS: Failure = { kind: BUSY, reason: STILL_HUNG.reason, retryAfterMs: 1000 };

/** When hung jobs end a worker. */
export type EndAt = "firstHang" | "lastSlot" | "never";

export class Machine {
  readonly #handlers: Handlers;
  readonly #endAt: EndAt;
  readonly #lanes = new Set<Lane>();
  readonly #unconfirmed = new Unconfirmed(this.#lanes);
  readonly #orphans = new Orphans(this.#lanes, this.#unconfirmed);
  readonly #memory = new Memory();
  /** The runs that have a slot. */
  readonly #slots = new Map<number, Run>();
  /** The slots that have been used, and are free again. */
  readonly #freed: number[] = [];
  /** The slots whose offer was revoked, and has not been answered. */
  readonly #revoked = new Set<number>();
  readonly #rivals = new Rivals();
  /** Waiting for a slot, in order: pushes, and streams whose slots were lowered. */
  readonly #line = new Set<Run | Lane>();
  /** Streams whose turn has come, and since when. Each holds a slot for its next push, or a nearer broker would always take it. */
  readonly #reserved = new Map<Lane, number>();
  #concurrency: number;
  #isDraining = false;
  #lastJobEnded = -Infinity;
  /** Whether a stream has broken or an orphan has finished since a broker last completed a detach. */
  #mayOweResults = false;
  /** Set once the worker is retiring: the runs that had a slot at that moment. */
  #delayingDrain: Set<Run> | undefined;

  constructor(concurrency: number, handlers: Handlers, endAt: EndAt) {
    this.#endAt = endAt;
    this.#concurrency = concurrency;
    this.#handlers = handlers;
  }

  get needsTicks(): boolean {
    return this.#slots.size + this.#line.size + this.#reserved.size > 0;
  }

  /** A draining worker still attaches while this is true. */
  get hasRunningOrphans(): boolean {
    return this.#orphans.hasRunning;
  }

  /** Whether a draining worker should stay and attach, because its last results may have reached no broker. */
  owesResults(time: number): boolean {
    return this.#mayOweResults && time - this.#lastJobEnded < REPORT_WITHIN_MS && this.hasJobsToReport(time);
  }

  /** Whether an owner may be waiting to hear of a running or finished job. */
  hasJobsToReport(time: number): boolean {
    return !this.#unconfirmed.isEmpty(time) || this.#orphans.names(time).length > 0;
  }

  jobsToReport(time: number): Registered {
    return { running: this.#orphans.names(time), finished: this.#unconfirmed.list(time) };
  }

  /** The ids of the finished jobs whose results may have reached no broker, newest first. */
  unreported(time: number): string[] {
    if (!this.#mayOweResults || this.#lanes.size > 0) return [];
    const withoutEpoch = this.#orphans.names(time).filter((job) => job.hasEnded && !job.epoch);
    const named = withoutEpoch.flatMap(({ partition, ids }) => ids.map((id) => storedJobId(partition, id)));
    return [...new Set([...this.#unconfirmed.unreported(time), ...named].reverse())];
  }

  /** Returns a hung run if hung jobs are to end the worker. */
  fatalHang(time: number): Run | undefined {
    if (this.#endAt === "never" || (this.#endAt === "lastSlot" && !this.isClogged(time))) return undefined;
    return [...this.#slots.values()].find((run) => run.isHung(time));
  }

  /** A hung job is going to end the worker. It cannot be replaced while its current jobs run, so it keeps taking others until then. */
  retire(): void {
    this.#delayingDrain = new Set(this.#slots.values());
  }

  /** Whether a retiring worker should stop taking jobs. */
  isDrainDue(time: number): boolean {
    const delaying = this.#delayingDrain;
    return delaying !== undefined && [...this.#slots.values()].every((run) => !delaying.has(run) || run.isHung(time));
  }

  /** Whether hung jobs fill every slot. */
  isClogged(time: number): boolean {
    return this.#slots.size >= this.#concurrency && [...this.#slots.values()].filter((run) => run.isHung(time)).length >= this.#concurrency;
  }

  /** Whether a drain has no handler left to wait for. */
  isIdle(time: number): boolean {
    return [...this.#slots.values()].every((run) => run.isHung(time));
  }

  opened(lane: Lane, registered: Registered, time: number): void {
    this.#lanes.add(lane);
    this.#unconfirmed.followLanes(time);
    this.#unconfirmed.introduce(lane, registered.finished, time);
    this.#orphans.introduce(lane, registered.running, time);
    if (this.#isDraining) lane.detach();
  }

  received(lane: Lane, frame: BrokerFrame, time: number): void {
    if (lane.resumes(time)) this.#line.add(lane);
    for (const id of frame.cancelled) this.#cancel(lane, id, time);
    for (const id of frame.moved) this.#move(lane, id, time);
    lane.slowSuccesses.clear();
    for (const push of frame.pushes) {
      if (!frame.cancelled.includes(push.id) && !frame.moved.includes(push.id)) this.#admit(lane, push, time);
    }
    this.#dispatch(time);
  }

  /** `isOrderly` means that the broker has closed the stream without an error. */
  lost(lane: Lane, isOrderly: boolean, time: number): void {
    this.#lanes.delete(lane);
    this.#unconfirmed.followLanes(time);
    this.#line.delete(lane);
    this.#reserved.delete(lane);
    const isStored = isOrderly && this.#isDraining && lane.isSettled && !this.hasRunningOrphans;
    if (!isStored) this.#unconfirmed.add(lane, time);
    this.#mayOweResults = !isStored;
    for (const id of [...lane.slowSuccesses.keys(), ...lane.unanswered.keys()]) this.#move(lane, id, time);
    this.#dispatch(time);
  }

  /** The application's thread asks for a partial result, and has started the next message. `consumed` counts from the start of the push. */
  progressed(slot: number, consumed: number, time: number): void {
    const run = this.#slots.get(slot);
    if (run?.lane && consumed > run.reported) this.#keep(run, consumed, run.end, time);
  }

  /** The application's thread is done with an offer. `consumed` counts from the start of the push. */
  finished(slot: number, consumed: number, failure: Failure | undefined, time: number): void {
    const run = this.#slots.get(slot);
    if (!run) return;
    this.#slots.delete(slot);
    this.#freed.push(slot);
    this.#revoked.delete(slot);
    this.#rivals.delete(run);
    const result = this.#resultOf(run, consumed, failure);
    if (run.abandonedAt === undefined && !run.isRevoked) this.#lastJobEnded = time;
    if (run.abandonedAt !== undefined) {
      this.#memory.add(run.push, run.push.ids.slice(run.reported, consumed), time);
    } else if (run.lane) {
      if (time - run.since > SLOW_MS && consumed === run.end) run.lane.slowSuccesses.set(run.push.id, run);
      this.#answer(run, result, time);
    } else if (!run.isRevoked) {
      this.#orphans.finish(run, result, time);
      this.#mayOweResults = true;
    }
    this.#dispatch(time);
  }

  concurrencyChanged(concurrency: number, time: number): void {
    this.#concurrency = Math.min(concurrency, MAX_CONCURRENCY);
    this.#dispatch(time);
  }

  tick(time: number): void {
    for (const [lane, since] of this.#reserved) {
      if (time - since >= SLOW_MS) this.#reserved.delete(lane);
    }
    const declining = new Set<Lane>();
    for (const run of this.#runs()) {
      const { lane } = run;
      if (!lane || run.isSlow || time - run.since < SLOW_MS) continue;
      this.#relieve(run, time);
      if (run.isRevoked) declining.add(lane);
    }
    for (const lane of declining) this.#lowerSlots(lane, time);
    this.#dispatch(time);
  }

  drain(time: number): void {
    this.#isDraining = true;
    for (const run of this.#runs()) {
      if (!this.#seal(run)) this.#answer(run, { id: run.push.id, consumed: run.from, failure: STOPPING }, time);
    }
    for (const lane of this.#lanes) lane.detach();
  }

  /** The drain has timed out. */
  giveUp(time: number): void {
    for (const run of this.#runs()) this.#abandon(run, time);
  }

  #runs(): Run[] {
    const runs = [...this.#slots.values()];
    for (const waiting of this.#line) if (waiting instanceof Run) runs.push(waiting);
    return runs;
  }

  #admit(lane: Lane, push: Push, time: number): void {
    const { id } = push;
    if (push.ids.length === 0) return lane.report({ id, consumed: 0 });
    const answer = (result: Result) => lane.answer(result, outcomesOf(push, 0, result), time);
    this.#unconfirmed.confirm(lane, push.partition, time);
    for (const run of this.#orphans.supersededBy(push)) this.#abandon(run, time);
    if (this.#isDraining) return lane.report({ id, consumed: 0, failure: STOPPING });
    if (lane.isSuspended(time)) return lane.report({ id, consumed: 0, kept: 0 });
    const others = this.#rivals.of(push);
    if (others.some((run) => run.isRetriedBy(push, time))) {
      // The retry can arrive before the tick that begins the retirement.
      if (this.#delayingDrain || this.fatalHang(time)) return lane.report({ id, consumed: 0, failure: LEFT_TO_OTHERS });
      this.#handlers.refused(push, STILL_HUNG.reason);
      return answer({ id, consumed: 0, failure: STILL_HUNG });
    }
    if (others.some((run) => run.holdsUp(push, time))) return lane.report({ id, consumed: 0, failure: CONFLICT });
    const from = this.#memory.take(push, time);
    if (from === push.ids.length) return answer({ id, consumed: from });
    const run = new Run(push, from, lane, time);
    lane.unanswered.set(id, run);
    this.#rivals.add(run);
    if (this.#reserved.delete(lane)) this.#offer(run, lane, time);
    else this.#line.add(run);
  }

  /** Gives the free slots to those in line. */
  #dispatch(time: number): void {
    if (this.#line.size === 0 || this.#isDraining) return;
    // A revoked offer that has not been answered shows that the event loop is still blocked.
    if (this.#revoked.size > 0) return;
    for (const next of this.#line) {
      if (this.#slots.size + this.#reserved.size >= this.#concurrency) return;
      this.#line.delete(next);
      if (next instanceof Run) {
        if (next.lane) this.#offer(next, next.lane, time);
      } else if (!next.isSuspended(time)) {
        next.setSlots(MAX_CONCURRENCY);
        this.#reserved.set(next, time);
      }
    }
  }

  #offer(run: Run, lane: Lane, time: number): void {
    if (lane.isSuspended(time)) return this.#relieve(run, time);
    const slot = this.#freed.pop() ?? this.#slots.size;
    run.slot = slot;
    run.since = time;
    this.#slots.set(slot, run);
    this.#handlers.offer(slot, run.push, run.from, lane.startBy);
  }

  /** Lets no further message of the run start, and returns whether one has. */
  #seal(run: Run): boolean {
    this.#line.delete(run);
    run.started ??= run.slot === undefined ? run.from : this.#handlers.seal(run.slot);
    if (!run.isRevoked) return true;
    this.#rivals.delete(run);
    if (run.slot !== undefined) this.#revoked.add(run.slot);
    return false;
  }

  /** Gives back the messages of a slow push that have not started. */
  #relieve(run: Run, time: number): void {
    run.isSlow = true;
    if (!this.#seal(run)) {
      this.#answer(run, { id: run.push.id, consumed: run.from, kept: 0 }, time);
    } else if (run.end - run.reported > 1) {
      const started = run.started ?? run.end;
      this.#keep(run, started - 1, started, time);
    }
  }

  #lowerSlots(lane: Lane, time: number): void {
    if (this.#reserved.has(lane) || lane.isSuspended(time)) return;
    lane.setSlots([...lane.unanswered.values()].filter((each) => each.slot !== undefined).length);
    this.#line.add(lane);
  }

  /** Reports the messages before the index `consumed`, and gives back those from `end` on. */
  #keep(run: Run, consumed: number, end: number, time: number): void {
    this.#report(run, { id: run.push.id, consumed: consumed - run.reported, kept: end - consumed }, time);
    run.narrow(consumed, end);
  }

  #resultOf(run: Run, consumed: number, failure: Failure | undefined): Result {
    const result = { id: run.push.id, consumed: consumed - run.reported };
    if (consumed >= run.end) return result;
    if (failure) return { ...result, failure };
    return this.#isDraining ? { ...result, failure: STOPPING } : { ...result, kept: 0 };
  }

  #report(run: Run, result: Result, time: number): void {
    run.lane?.answer(result, outcomesOf(run.push, run.reported, result), time);
  }

  #answer(run: Run, result: Result, time: number): void {
    this.#report(run, result, time);
    this.#unlink(run);
  }

  #unlink(run: Run): void {
    run.lane?.unanswered.delete(run.push.id);
    run.lane = undefined;
  }

  #cancel(lane: Lane, id: number, time: number): void {
    const run = id < 0 ? this.#orphans.withdraw(id, lane) : lane.unanswered.get(id);
    if (run) this.#abandon(run, time);
  }

  #abandon(run: Run, time: number): void {
    this.#unlink(run);
    if (!this.#seal(run) || run.slot === undefined || run.abandonedAt !== undefined) return;
    run.narrow(run.reported, run.started ?? run.end);
    run.abandonedAt = time;
    this.#handlers.abandon(run.slot, run.push, run.lastId, time - run.since);
  }

  /** Handles a push whose result this stream's broker no longer takes. */
  #move(lane: Lane, id: number, time: number): void {
    if (id < 0) return this.#orphans.nameAgain(lane, id, time);
    const succeeded = lane.slowSuccesses.get(id);
    if (succeeded) return this.#orphans.add(succeeded, time, this.#resultOf(succeeded, succeeded.end, undefined));
    const run = lane.unanswered.get(id);
    if (!run) return;
    this.#unlink(run);
    if (!this.#seal(run)) return;
    run.narrow(run.reported, run.started ?? run.end);
    this.#orphans.add(run, time);
  }
}
