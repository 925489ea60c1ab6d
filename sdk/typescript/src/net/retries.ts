// The time limit of a call, and the pauses between its tries.

import { HQueueError, isTransient, withMaybeStored } from "../errors";
import { abortable, backoffMs, MAX_BACKOFF_MS, now, sleep } from "../time";
import { type CallLimits, patienceMs } from "./connection";

/**
 * Repeats `attempt` after transient errors. Once a try may have taken effect, the retries end within `repeatableMs` of the start, which is
 * zero for a call that must not take effect twice.
 */
export async function retry<T>(
  timeoutMs: number,
  repeatableMs: number,
  signal: AbortSignal | undefined,
  attempt: (deadline: number, limits: CallLimits) => Promise<T>,
): Promise<T> {
  const repeatableUntil = now() + repeatableMs;
  let deadline = now() + timeoutMs;
  let maybeStored = false;
  let timeouts = 0;
  for (let failures = 1; ; failures += 1) {
    signal?.throwIfAborted();
    const patience = patienceMs(timeouts);
    const canRepeat = now() + patience + MAX_BACKOFF_MS < Math.min(deadline, repeatableUntil);
    try {
      return await abortable(attempt(deadline, { signal, patienceMs: canRepeat ? patience : Infinity }), signal);
    } catch (error) {
      if (!(error instanceof HQueueError)) throw error;
      if (error.code === "TIMEOUT") timeouts += 1;
      maybeStored ||= error.maybeStored;
      if (maybeStored) deadline = Math.min(deadline, repeatableUntil);
      const pause = backoffMs(failures);
      if (!isTransient(error) || now() + pause >= deadline) throw withMaybeStored(error, maybeStored);
      await sleep(pause, signal);
    }
  }
}
