// The results of streams that have ended, which their brokers may not have stored.
//
// They are sent to every broker until a push shows that the owner of their partition has had its chance to apply them. That owner can
// crash too, so they then join the recent results of its stream.

import { History, jobIdsOf, type Outcome } from "./history";
import { type Lane, RECENT_MS } from "./lane";

/** This is from "Reporting finished jobs" in sdk/protocol.md. */
const KEEP_MS = 600_000;

export class Unconfirmed {
  readonly #lanes: ReadonlySet<Lane>;
  readonly #results = new History(KEEP_MS);
  /** Includes every partition with a result, so that other pushes need not search the list. */
  readonly #partitions = new Set<number>();
  /** Since when no stream has been open. */
  #pausedAt: number | undefined;
  /** The total length of the earlier pauses. */
  #pausedMs = 0;

  constructor(lanes: ReadonlySet<Lane>) {
    this.#lanes = lanes;
  }

  isEmpty(time: number): boolean {
    return this.#results.isEmpty(this.#clock(time));
  }

  list(time: number): Outcome[] {
    return this.#results.list(this.#clock(time));
  }

  /** The ids of the jobs whose results no broker has had for long enough to store them. */
  unreported(time: number): string[] {
    return this.#results.youngerThan(RECENT_MS, this.#clock(time)).flatMap(jobIdsOf);
  }

  /** Call this when a stream has opened or ended. */
  followLanes(time: number): void {
    this.#pausedMs += time - (this.#pausedAt ?? time);
    this.#pausedAt = this.#lanes.size === 0 ? time : undefined;
  }

  keep(outcomes: readonly Outcome[], time: number): void {
    this.#results.add(outcomes, this.#clock(time));
    for (const { partition } of outcomes) this.#partitions.add(partition);
  }

  /** Keeps the results of a stream that has ended, and sends them on the other streams. */
  add(ended: Lane, time: number): void {
    const outcomes = ended.recent.list(time);
    this.keep(outcomes, time);
    for (const lane of this.#lanes) lane.reportFinished(outcomes);
  }

  /** Sends a new stream the results that became unconfirmed while it was attaching. */
  introduce(lane: Lane, registered: readonly Outcome[], time: number): void {
    const known = new Set(registered);
    lane.reportFinished(this.list(time).filter((outcome) => !known.has(outcome)));
  }

  /** Handles a push with messages. */
  confirm(lane: Lane, partition: number, time: number): void {
    if (this.#partitions.delete(partition)) lane.recent.add(this.#results.take(partition, this.#clock(time)), time);
  }

  /** The time by which results age. It stands still while no stream is open. */
  #clock(time: number): number {
    return (this.#pausedAt ?? time) - this.#pausedMs;
  }
}
