// Waits and timeouts.

import { type Cancel, startImmediate, startTimer } from "./timers";

export { afterThisTurn, type Cancel, now, soon, startTimer } from "./timers";

/** Node fires a longer timer at once. */
const MAX_TIMER_MS = 2 ** 31 - 1;

/**
 * Calls `expire` after a timeout, unless the returned function is called first. Waiting input is read before the call, so a blocked event
 * loop is not mistaken for a silent broker.
 */
export function afterTimeout(ms: number, expire: () => void): Cancel {
  let cancelImmediate: Cancel | undefined;
  const cancelTimer = startTimer(Math.min(Math.max(ms, 0), MAX_TIMER_MS), () => (cancelImmediate = startImmediate(expire)));
  return () => {
    cancelTimer();
    cancelImmediate?.();
  };
}

/** Settles like `work`, or rejects with the signal's reason. */
export function abortable<T>(work: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (!signal) return work;
  return new Promise((resolve, reject) => {
    const abort = () => reject(signal.reason);
    if (signal.aborted) abort();
    signal.addEventListener("abort", abort, { once: true });
    work.then(resolve, reject).finally(() => signal.removeEventListener("abort", abort));
  });
}

/** Settles like `work`, or rejects with the result of `timedOut`. */
export function within<T>(work: Promise<T>, ms: number | undefined, timedOut: () => Error): Promise<T> {
  if (ms === undefined) return work;
  return new Promise((resolve, reject) => {
    const cancel = afterTimeout(ms, () => reject(timedOut()));
    work.then(resolve, reject).finally(cancel);
  });
}

export async function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  let cancel: Cancel | undefined;
  try {
    await abortable(new Promise<void>((resolve) => (cancel = startTimer(ms, resolve))), signal);
  } finally {
    cancel?.();
  }
}

/** Bounds how long a client takes to notice that a broker is back. */
export const MAX_BACKOFF_MS = 1000;

/** The pause after a number of failures in a row: from 100 ms up to 1 s, with jitter so that clients do not return together. */
export function backoffMs(failures: number): number {
  return Math.min(100 * 2 ** (failures - 1) * (1 + Math.random() / 4), MAX_BACKOFF_MS);
}

/** Keeps a promise that the application may ignore from becoming an unhandled rejection. */
export function ignorable<T>(promise: Promise<T>): Promise<T> {
  promise.catch(() => undefined);
  return promise;
}
