// Concurrent enqueues whose limits are so alike that one call can serve them all.

import { now } from "../time";
import type { Outgoing } from "./outgoing";

/** Each job may take a sync of its own, so a longer call could look like a silent connection. */
const MAX_JOBS = 250;
/** A larger call is hardly cheaper per job, and takes longer to repeat. */
const MAX_BYTES = 1 << 20;
/** A job gets the deadline of its group, which may cost it this part of its time. */
const TOLERANCE = 0.01;

export class Group<Job extends Outgoing> {
  readonly jobs: Job[];
  readonly deadline: number;
  readonly #signal: AbortSignal | undefined;
  #bytes: number;

  constructor(first: Job, timeoutMs: number, signal: AbortSignal | undefined) {
    this.jobs = [first];
    this.deadline = now() + timeoutMs;
    this.#signal = signal;
    this.#bytes = first.message.length;
  }

  /** Returns whether the job has joined. */
  offer(job: Job, timeoutMs: number, signal: AbortSignal | undefined): boolean {
    const isAlike = signal === this.#signal && Math.abs(now() + timeoutMs - this.deadline) <= timeoutMs * TOLERANCE;
    if (!isAlike || this.jobs.length === MAX_JOBS || this.#bytes + job.message.length > MAX_BYTES) return false;
    this.jobs.push(job);
    this.#bytes += job.message.length;
    return true;
  }
}
