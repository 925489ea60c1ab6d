// The clock and the timers. An application's tests may fake the global ones at any time, while sockets and brokers keep real time.
// So the SDK follows both: a call proceeds although the fake clock stands still, and advancing that clock fires the call's timeout.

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

function toMs([seconds, nanoseconds]: [number, number]): number {
  return seconds * 1e3 + nanoseconds / 1e6;
}

/** How far fake clocks have run ahead of the real one. */
let aheadMs = 0;
let lastReading: { hrtime: unknown; fake: number; real: number } | undefined;

/** Milliseconds on a monotonic clock. Two threads need not count from the same start. */
export function now(): number {
  const real = realHrtime ? toMs(realHrtime()) : process.uptime() * 1e3;
  // eslint-disable-next-line no-restricted-properties -- This reads the fake clock on purpose.
  const { hrtime } = process;
  if (hrtime !== realHrtime) {
    const fake = toMs(hrtime());
    if (lastReading?.hrtime === hrtime) aheadMs += Math.max(fake - lastReading.fake - (real - lastReading.real), 0);
    lastReading = { hrtime, fake, real };
  }
  return real + aheadMs;
}

/** Runs a function after the waiting input has been read. */
export const soon: (run: () => void) => unknown = realSetImmediate ?? ((run) => realScheduler().yield.call(scheduler).then(run));

/** Runs a function after the code that is running now, usually before any input is read. */
export const afterThisTurn: (run: () => void) => unknown = realNextTick ?? soon;

/** Runs a function after a real or a fake time. With `ref: false`, the timer does not keep the process alive. */
export function startTimer(ms: number, run: () => void, { ref = true } = {}): Cancel {
  if (unlessFaked(globalThis, "setTimeout")) return startRealTimer(ms, run, ref);
  return race(run, (fire) => startRealTimer(ms, fire, ref), (fire) => startFakeTimer(ms, fire, ref));
}

/** Like `soon`, but it can be cancelled, and a fake clock runs it too. */
export function startImmediate(run: () => void): Cancel {
  return unlessFaked(globalThis, "setImmediate") ? startRealImmediate(run) : race(run, startRealImmediate, startFakeImmediate);
}

type Start = (fire: () => void) => Cancel;

/** Runs a function when the first of two timers fires, and cancels the other. */
function race(run: () => void, startReal: Start, startFake: Start): Cancel {
  const cancels = new Map<Start, Cancel>();
  let isOver = false;
  const end = () => {
    isOver = true;
    for (const cancel of cancels.values()) cancel();
    cancels.clear();
  };
  for (const start of [startReal, startFake]) {
    const fire = () => {
      if (isOver) return;
      cancels.delete(start);
      end();
      run();
    };
    cancels.set(start, start(fire));
  }
  return end;
}

/** A fake that has been removed meanwhile is left alone, because its successor may have given the timer's id to another. */
function startFakeTimer(ms: number, run: () => void, ref: boolean): Cancel {
  const clear = globalThis.clearTimeout;
  // A test's stub may return a number or nothing.
  const timer = globalThis.setTimeout(run, ms) as NodeJS.Timeout | undefined;
  if (!ref) timer?.unref?.();
  return () => clear === globalThis.clearTimeout && clear(timer);
}

function startFakeImmediate(run: () => void): Cancel {
  const clear = globalThis.clearImmediate;
  const immediate = globalThis.setImmediate?.(run);
  return () => clear === globalThis.clearImmediate && clear?.(immediate);
}

function startRealImmediate(run: () => void): Cancel {
  let isCancelled = false;
  soon(() => isCancelled || run());
  return () => (isCancelled = true);
}

function startRealTimer(ms: number, run: () => void, ref: boolean): Cancel {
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
