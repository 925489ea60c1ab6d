// Puts and cancels the jobs of one queue, and retries while the broker restarts.

import { randomUUID } from "node:crypto";
import { checkData, checkNumber } from "../check";
import { type Client, DEFAULT_TIMEOUT_MS, type QueueOptions } from "../client";
import { hasCode, HQueueError, isTransient, withMaybeStored } from "../errors";
import type { Data } from "../message";
import type { CallOptions } from "../net/link";
import type { Receipt } from "../put";
import type { Queue } from "../queue";
import { backoffMs, now, sleep } from "../time";
import type { EnqueueOptions } from "./task";

/** The last try has to fall within the default deduplication window of two minutes. */
const MAX_TIMEOUT_MS = 60_000;
/** Tells a broker that a job has no key. One before 0.1.4 runs such jobs in parallel only because their keys differ. */
const INVENTED_KEY_PREFIX = "hq-any-";

export function checkTimeout(timeoutMs: number): number {
  return checkNumber("timeoutMs", timeoutMs, 1, MAX_TIMEOUT_MS);
}

export function keyOf(key: Data | undefined, fallback: string): Data {
  return key === undefined || checkData("key", key).length === 0 ? fallback : key;
}

export class Sender {
  readonly #client: () => Client;
  readonly #queue: string;
  readonly #settings: QueueOptions;
  readonly #timeoutMs: number;
  readonly #calls = new Set<Promise<unknown>>();

  constructor(client: () => Client, queue: string, { partitions, ttlMs }: QueueOptions, timeoutMs = DEFAULT_TIMEOUT_MS) {
    this.#client = client;
    this.#queue = queue;
    this.#settings = { partitions, ttlMs };
    this.#timeoutMs = checkTimeout(timeoutMs);
  }

  /** Creates the queue only if the call finds it missing, so an existing queue needs no further grant or round trip. */
  async withQueue<T>(client: Client, options: CallOptions, call: (queue: Queue) => Promise<T>): Promise<T> {
    try {
      return await call(client.queue(this.#queue));
    } catch (error) {
      if (!hasCode(error, "NOT_FOUND")) throw error;
      return call(await client.ensureQueue(this.#queue, { ...this.#settings, ...options }));
    }
  }

  put(task: string, value: string, options: EnqueueOptions): Promise<Receipt> {
    const client = this.#client();
    const unique = INVENTED_KEY_PREFIX + randomUUID();
    const put = {
      ...options,
      key: keyOf(options.key, options.name ?? unique),
      idempotencyKey: options.name === undefined ? unique : undefined,
    };
    return this.#tracked(options, repeatableForMs(options), (limits) => {
      return this.withQueue(client, limits, (queue) => queue.put(task, value, { ...put, ...limits }));
    });
  }

  async cancel(name: string, key: Data | undefined, options: CallOptions): Promise<boolean> {
    const queue = this.#client().queue(this.#queue);
    try {
      return await this.#tracked(options, Infinity, (limits) => queue.cancel({ name, key: keyOf(key, name) }, limits));
    } catch (error) {
      if (hasCode(error, "NOT_FOUND")) return false;
      throw error;
    }
  }

  /** Waits for the puts and cancels that are in progress now. */
  async settled(): Promise<void> {
    await Promise.allSettled(this.#calls);
  }

  #tracked<T>(options: CallOptions, repeatableMs: number, call: (limits: CallOptions) => Promise<T>): Promise<T> {
    const outcome = this.#retrying(options, repeatableMs, call);
    this.#calls.add(outcome);
    return outcome.finally(() => this.#calls.delete(outcome));
  }

  /** Once a try may have taken effect, the retries end within `repeatableMs` of the start. */
  async #retrying<T>({ signal, timeoutMs }: CallOptions, repeatableMs: number, call: (limits: CallOptions) => Promise<T>): Promise<T> {
    const startedAt = now();
    let deadline = startedAt + checkTimeout(timeoutMs ?? this.#timeoutMs);
    let maybeStored = false;
    for (let failures = 1; ; failures += 1) {
      try {
        return await call({ signal, timeoutMs: Math.max(deadline - now(), 0) });
      } catch (error) {
        if (!(error instanceof HQueueError)) throw error;
        maybeStored ||= error.maybeStored;
        if (maybeStored) deadline = Math.min(deadline, startedAt + repeatableMs);
        const pause = backoffMs(failures);
        if (!isTransient(error) || now() + pause >= deadline) throw withMaybeStored(error, maybeStored);
        await sleep(pause, signal);
      }
    }
  }
}

/** For how long a repeat of the put adds no second job. The release of a named put frees its name. */
function repeatableForMs({ name, cron, everyMs, delayMs, deliverAt }: EnqueueOptions): number {
  if (name === undefined || (cron ?? everyMs) !== undefined) return Infinity;
  // A try can reach the broker late, and the clocks can differ. One call timeout is the margin for both.
  return (deliverAt ? Number(deliverAt) - Date.now() : (delayMs ?? 0)) - DEFAULT_TIMEOUT_MS;
}
