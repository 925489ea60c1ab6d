// A push from its arrival until its handler has returned, and the rules by which pushes exclude each other.

import type { Lane } from "./lane";
import { attemptAt, type Push } from "./push";

/** A handler that was asked to stop gets this long before its job counts as hung. */
const HUNG_MS = 1000;

export class Run {
  readonly push: Push;
  /** The first message to run. Those before it were consumed by an abandoned push. */
  readonly from: number;
  /** The stream that gets its result. It has none once it is named to the brokers, or needs no answer. */
  lane: Lane | undefined;
  /** How many of its messages earlier results have acknowledged. */
  reported = 0;
  /** The messages from here on are no longer its own. */
  end: number;
  /** When it arrived, and later when it was offered to the application's thread. */
  since: number;
  /** Set once it is offered. */
  slot: number | undefined;
  /** Set once no further message can start: the index after the last one that has. */
  started: number | undefined;
  isSlow = false;
  abandonedAt: number | undefined;
  #marks: Set<string> | undefined;

  constructor(push: Push, from: number, lane: Lane, time: number) {
    this.push = push;
    this.from = from;
    this.lane = lane;
    this.end = push.ids.length;
    this.since = time;
  }

  /** It was taken back before any message started. Its slot is free when the application's thread has noticed that. */
  get isRevoked(): boolean {
    return this.started === this.from;
  }

  get lastId(): string {
    return this.push.ids[this.end - 1] ?? "";
  }

  heldIds(): string[] {
    return this.push.ids.slice(this.reported, this.end);
  }

  /** Lets go of the messages outside this range. */
  narrow(reported: number, end: number): void {
    this.reported = reported;
    this.end = end;
    this.#marks = undefined;
  }

  isHung(time: number): boolean {
    return this.abandonedAt !== undefined && time - this.abandonedAt >= HUNG_MS;
  }

  isRetriedBy(push: Push, time: number): boolean {
    return this.isHung(time) && push.ids[0] === this.lastId && push.attempt > attemptAt(this.push.attempt, this.end - 1);
  }

  /** Whether a new push of the same partition has to wait for this one. */
  holdsUp(push: Push, time: number): boolean {
    if (this.isHung(time)) return push.ids.includes(this.lastId);
    if (push.ordering !== this.push.ordering || (push.ordering !== "key" && push.ordering !== "none")) return true;
    const marks = (this.#marks ??= new Set(marksOf(this.push).slice(this.reported, this.end)));
    return marksOf(push).some((mark) => marks.has(mark));
  }
}

/** Pushes of one partition and ordering conflict if they share one of these. */
export function marksOf(push: Push): readonly string[] {
  return push.ordering === "key" ? push.keys : push.ids;
}
