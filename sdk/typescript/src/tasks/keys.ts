// Keeps the enqueues of one key in the order in which they were called, although those with an idempotency key are sent in another way.

import { noAnswer } from "../net/link";
import { afterTimeout, now } from "../time";
import { Group } from "./group";
import type { Outgoing, Way } from "./outgoing";

type Send = (jobs: readonly Outgoing[], remainingMs: number) => Promise<unknown>;

/** One enqueue, a group of them, or one chunk of a bulk call. */
interface Turn {
  /** How the jobs of each of its keys are sent. */
  readonly ways: Map<Line, Way>;
  /** Called if it had to wait. */
  start?: () => void;
  /** Set if later enqueues can join it while it waits. */
  shared?: { group: Group<Outgoing>; ended: Promise<unknown> };
}

/** The turns of one key. Only numbered ones are sent at the same time, because others could swap on a retry. */
interface Line {
  readonly key: string;
  way: Way;
  sending: number;
  readonly waiting: Turn[];
}

export class KeyOrder {
  readonly #lines = new Map<string, Line>();

  /** Calls `send` when the jobs can overtake no earlier one. If the time or the signal ends the wait, they fail without being sent. */
  add(jobs: readonly Outgoing[], timeoutMs: number, signal: AbortSignal | undefined, send: Send): Promise<unknown> {
    if (jobs.every((job) => job.orderKey === undefined)) return send(jobs, timeoutMs);
    const lone = jobs.length === 1 && jobs[0]?.way === "idempotent" ? jobs[0] : undefined;
    const last = lone && this.#lines.get(lone.orderKey ?? "")?.waiting.at(-1)?.shared;
    if (lone && last?.group.offer(lone, timeoutMs, signal)) return last.ended;

    const turn: Turn = { ways: new Map() };
    for (const { orderKey, way } of jobs) {
      if (orderKey !== undefined) turn.ways.set(this.#lineOf(orderKey, way), way);
    }
    for (const line of turn.ways.keys()) line.waiting.push(turn);
    if (admit(turn)) return send(jobs, timeoutMs).finally(() => this.#finish(turn));
    const group = lone && new Group(lone, timeoutMs, signal);
    const ended = this.#wait(turn, group?.jobs ?? jobs, timeoutMs, signal, send);
    if (group) turn.shared = { group, ended };
    return ended;
  }

  #wait(turn: Turn, jobs: readonly Outgoing[], timeoutMs: number, signal: AbortSignal | undefined, send: Send): Promise<unknown> {
    const deadline = now() + timeoutMs;
    return new Promise((resolve) => {
      const stopWaiting = () => {
        cancelTimeout();
        signal?.removeEventListener("abort", leave);
      };
      const fail = async () => {
        for (const job of jobs) job.error = signal?.aborted ? signal.reason : noAnswer();
      };
      const leave = () => {
        stopWaiting();
        resolve(fail());
        for (const { waiting } of turn.ways.keys()) waiting.splice(waiting.indexOf(turn), 1);
        this.#advance(turn);
      };
      const cancelTimeout = afterTimeout(timeoutMs, leave);
      signal?.addEventListener("abort", leave, { once: true });
      turn.start = () => {
        stopWaiting();
        // The turn before it may have left because of the same signal or deadline.
        const ended = signal?.aborted || now() >= deadline ? fail() : send(jobs, deadline - now());
        resolve(ended.finally(() => this.#finish(turn)));
      };
    });
  }

  #lineOf(key: string, way: Way): Line {
    const line = this.#lines.get(key) ?? { key, way, sending: 0, waiting: [] };
    this.#lines.set(key, line);
    return line;
  }

  #finish(turn: Turn): void {
    for (const line of turn.ways.keys()) line.sending -= 1;
    this.#advance(turn);
  }

  /** Starts the turns that were waiting for this one, and then those that were waiting for them to start. */
  #advance(ended: Turn): void {
    const moved = [ended];
    for (const turn of moved) {
      for (const line of turn.ways.keys()) {
        const [next] = line.waiting;
        if (next && admit(next)) {
          next.start?.();
          moved.push(next);
        } else if (!next && line.sending === 0) {
          this.#lines.delete(line.key);
        }
      }
    }
  }
}

/** Counts a turn as being sent if all of its lines allow that, and returns whether they do. */
function admit(turn: Turn): boolean {
  for (const [line, way] of turn.ways) {
    if (line.waiting[0] !== turn || (line.sending > 0 && !(line.way === "numbered" && way === "numbered"))) return false;
  }
  for (const [line, way] of turn.ways) {
    line.waiting.shift();
    line.way = way;
    line.sending += 1;
  }
  return true;
}
