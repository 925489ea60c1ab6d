import { useEffect, useState } from "preact/hooks";
import { get, toError } from "./client";

export const POLL_MS = 2000;
const REFRESH = "hqueue:refresh";

/** After a failed poll, `data` is still the last result. */
export interface Resource<T> {
  data?: T;
  error?: Error;
}

interface Timing<T> {
  /** A new key is loaded after this time. */
  delayMs?: number;
  /** Lengthens the interval after a result that was costly. */
  leastWaitMs?: (data: T) => number;
}

/** Reloads everything on the page. */
export const refresh = () => void dispatchEvent(new Event(REFRESH));

/**
 * Loads a value when `key` changes, on `refresh()`, and every `intervalMs` unless that is null.
 * `key` must cover everything that `load` depends on; a null key loads nothing.
 */
export function useLoader<T>(
  key: string | null,
  load: (signal: AbortSignal) => Promise<T>,
  intervalMs: number | null,
  { delayMs = 0, leastWaitMs }: Timing<T> = {},
): Resource<T> {
  const [state, setState] = useState<Resource<T> & { key?: string }>({});
  useEffect(() => {
    if (key === null) return;
    let timer: number | undefined;
    let current: AbortController | undefined;
    const stop = () => {
      clearTimeout(timer);
      current?.abort();
    };
    const run = async () => {
      stop();
      const { signal } = (current = new AbortController());
      const started = performance.now();
      const result = await load(signal).then(
        (data) => ({ data }),
        (error) => ({ error: toError(error) }),
      );
      if (signal.aborted) return;
      setState((old) => ({ key, data: old.key === key ? old.data : undefined, ...result }));
      // A slow broker is polled less often, and a hidden tab does not poll.
      const backoff = Math.min(4 * (performance.now() - started), 15_000);
      const least = "data" in result && leastWaitMs ? leastWaitMs(result.data) : 0;
      if (intervalMs !== null) timer = setTimeout(poll, Math.max(intervalMs, backoff, least));
    };
    const poll = () => {
      if (intervalMs !== null && !document.hidden) void run();
    };
    if (delayMs) timer = setTimeout(run, delayMs);
    else void run();
    addEventListener(REFRESH, run);
    document.addEventListener("visibilitychange", poll);
    return () => {
      stop();
      removeEventListener(REFRESH, run);
      document.removeEventListener("visibilitychange", poll);
    };
  }, [key, intervalMs]);
  return state.key === key ? state : {};
}

export const useResource = <T>(path: string | null, intervalMs: number | null = POLL_MS, delayMs = 0) =>
  useLoader(path, () => get<T>(path ?? ""), intervalMs, { delayMs });
