// The real clock and timers. An application's tests may fake the global ones at any time, but sockets and brokers keep real time.

import * as timers from "node:timers";
import { scheduler } from "node:timers/promises";

export type Cancel = () => void;

/**
 * Returns the function, unless it was faked before this module was loaded. The fakes of Jest, Vitest and Sinon have a `clock`, and those of
 * `node:test` another name. Mistaking a wrapper for a fake is harmless, because the substitutes below are only slower.
 */
function unlessFaked<Owner, Name extends keyof Owner>(owner: Owner, name: Name): Owner[Name] | undefined {
  const found = owner[name];
  return typeof found === "function" && found.name === name && !("clock" in found) ? found : undefined;
}

const realHrtime = unlessFaked(process, "hrtime");
const realNextTick = unlessFaked(process, "nextTick");
const realSetImmediate = unlessFaked(timers, "setImmediate");
const realSetTimeout = unlessFaked(timers, "setTimeout");
const realClearTimeout = unlessFaked(timers, "clearTimeout");

/** Fakes replace methods on the scheduler itself, and leave those of its class. Its type omits `ref`, which `wait` passes on. */
function realScheduler(): { yield(): Promise<void>; wait(ms: number, options: { signal: AbortSignal; ref: boolean }): Promise<void> } {
  return Object.getPrototypeOf(scheduler);
}

/** Milliseconds on a monotonic clock. Two threads need not count from the same start. */
export function now(): number {
  if (!realHrtime) return process.uptime() * 1e3;
  const [seconds, nanoseconds] = realHrtime();
  return seconds * 1e3 + nanoseconds / 1e6;
}

/** Runs a function after the waiting input has been read. */
export const soon: (run: () => void) => unknown = realSetImmediate ?? ((run) => realScheduler().yield.call(scheduler).then(run));

/** Runs a function after the code that is running now, usually before any input is read. */
export const afterThisTurn: (run: () => void) => unknown = realNextTick ?? soon;

/** Runs a function after a time. With `ref: false`, the timer does not keep the process alive. */
export function startTimer(ms: number, run: () => void, { ref = true } = {}): Cancel {
  if (realSetTimeout && realClearTimeout) {
    const timer = realSetTimeout(run, ms);
    if (!ref) timer.unref();
    return () => realClearTimeout(timer);
  }
  const cancelled = new AbortController();
  const { signal } = cancelled;
  realScheduler()
    .wait.call(scheduler, ms, { signal, ref })
    .then(
      () => signal.aborted || run(),
      () => undefined,
    );
  return () => cancelled.abort();
}
