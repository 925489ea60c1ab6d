// The state machine's side of one stream: the frame that it will send next, and whether it may start messages.

import type { ConsumerFrame, NamedJob, Result } from "./push";
import type { Run } from "./run";

/** This many slots leave the concurrency as the only limit. */
export const MAX_CONCURRENCY = 256;
/** A broker keeps a silent worker's jobs for at least 5 heartbeat intervals. The other two allow for delays on the way. */
const LEASE_INTERVALS = 3;

export class Lane {
  readonly unanswered = new Map<number, Run>();
  /** Slow jobs whose success may have been sent into a dead connection. */
  readonly unconfirmed = new Map<number, Run>();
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
    return (this.#frame ??= { results: [], running: [] });
  }

  report(result: Result): void {
    this.heartbeat().results.push(result);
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
