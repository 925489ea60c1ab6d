// The state machine's side of one stream: the frame that it will send next, and whether it may start messages.

import { History, type Outcome } from "./history";
import type { ConsumerFrame, NamedJob, Result } from "./push";
import type { Run } from "./run";

/** The most slots of a worker. In a frame, this many leave its registration as the only limit. */
export const MAX_CONCURRENCY = 10_000;
/** A broker keeps a silent worker's jobs for at least 5 heartbeat intervals. The other two allow for delays on the way. */
const LEASE_INTERVALS = 3;
/** This is from "Reporting finished jobs" in sdk/protocol.md. */
export const RECENT_MS = 15_000;

export class Lane {
  readonly unanswered = new Map<number, Run>();
  /** Slow jobs whose success may have been sent into a dead connection. */
  readonly slowSuccesses = new Map<number, Run>();
  /** The results that the broker may not have stored yet, whether or not they have left. */
  readonly recent = new History(RECENT_MS);
  readonly #intervalMs: number;
  #frame: ConsumerFrame | undefined;
  #slots = MAX_CONCURRENCY;
  #lastSent: number;
  #wokeAt: number | undefined;

  constructor(intervalMs: number, attachSentAt: number) {
    this.#intervalMs = intervalMs;
    this.#lastSent = attachSentAt;
  }

  /** A message that has not started by then may have gone to another worker. */
  get startBy(): number {
    return this.#lastSent + LEASE_INTERVALS * this.#intervalMs;
  }

  /** Whether every push is answered, and no result or detach is waiting to be sent. */
  get isSettled(): boolean {
    const { results = [], finished = [], detach = false } = this.#frame ?? {};
    return this.unanswered.size + results.length + finished.length === 0 && !detach;
  }

  /** Whether the process was frozen, and has not heard from the broker since. */
  isSuspended(time: number): boolean {
    if (time > this.startBy) {
      this.#wokeAt = time;
      this.#lastSent = time;
      this.setSlots(0);
      this.heartbeat();
    }
    return this.#wokeAt !== undefined;
  }

  /** Notes that a frame has arrived, and returns whether that ends a suspension. The first frames may have waited in a buffer. */
  resumes(time: number): boolean {
    if (!this.isSuspended(time) || time < (this.#wokeAt ?? 0) + this.#intervalMs) return false;
    this.#wokeAt = undefined;
    return true;
  }

  heartbeat(): ConsumerFrame {
    return (this.#frame ??= { finished: [], results: [], running: [] });
  }

  report(result: Result): void {
    this.heartbeat().results.push(result);
  }

  /** Sends a result that may finish messages, and remembers those. */
  answer(result: Result, outcomes: readonly Outcome[], time: number): void {
    this.report(result);
    this.recent.add(outcomes, time);
  }

  reportFinished(outcomes: readonly Outcome[]): void {
    if (outcomes.length > 0) this.heartbeat().finished.push(outcomes);
  }

  name(job: NamedJob): void {
    this.heartbeat().running.push(job);
  }

  detach(): void {
    this.heartbeat().detach = true;
  }

  setSlots(slots: number): void {
    if (slots !== this.#slots) this.heartbeat().slots = slots;
    this.#slots = slots;
  }

  /** Returns the frame to send now, if there is one. */
  take(time: number): ConsumerFrame | undefined {
    if (!this.#frame) return undefined;
    this.isSuspended(time);
    const frame = this.#frame;
    this.#frame = undefined;
    this.#lastSent = time;
    return frame;
  }
}
