// Clocks, timers and waits.

/** Milliseconds on a monotonic clock. On Bun and Deno, each thread counts from its own start. */
export function now(): number {
  const [seconds, nanoseconds] = process.hrtime();
  return seconds * 1e3 + nanoseconds / 1e6;
}

/** Runs a function after the waiting input has been read. It is saved here, because an application's tests may fake the timers later. */
export const soon: (run: () => void) => unknown = setImmediate;

/** Node fires a longer timer at once. */
const MAX_TIMER_MS = 2 ** 31 - 1;

/**
 * Calls `expire` after a timeout, unless the returned function is called first. Waiting input is read before the call, so a blocked event
 * loop is not mistaken for a silent broker.
 */
export function afterTimeout(ms: number, expire: () => void): () => void {
  let immediate: NodeJS.Immediate | undefined;
  const timer = setTimeout(() => (immediate = setImmediate(expire)), Math.min(Math.max(ms, 0), MAX_TIMER_MS));
  return () => {
    clearTimeout(timer);
    clearImmediate(immediate);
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
  let timer: NodeJS.Timeout | undefined;
  try {
    await abortable(new Promise((resolve) => (timer = setTimeout(resolve, ms))), signal);
  } finally {
    clearTimeout(timer);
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
