// Stores and cancels the jobs of one queue through one client, and retries while the broker restarts.

import { type Client, DEFAULT_TIMEOUT_MS, ensureJobQueue, sessionOf } from "../client";
import { hasCode, HQueueError } from "../errors";
import type { Data } from "../message";
import type { CallLimits } from "../net/connection";
import { type CallOptions, type Link, noAnswer } from "../net/link";
import { retry } from "../net/retries";
import { Layout } from "../producer/layout";
import { decodeReceipt, encodeCancel, encodePut } from "../put";
import type { Session } from "../session";
import { now, within } from "../time";
import { RESULT, resultOf } from "../wire/framing";
import type { Struct } from "../wire/reader";
import { IdempotentCall } from "./idempotent";
import { KeyOrder } from "./keys";
import { NameOrder } from "./names";
import { Numbered } from "./numbered";
import { keyOf, type Outgoing } from "./outgoing";
import type { JobOptions } from "./task";
import type { TasksOptions } from "./tasks";

export class Sender {
  readonly client: Client;
  readonly #session: Session;
  readonly #queue: string;
  readonly #create: (options: CallOptions) => Promise<unknown>;
  readonly #layout: Layout;
  readonly #numbered: Numbered;
  readonly #names = new NameOrder();
  readonly #keys = new KeyOrder();

  constructor(client: Client, queue: string, { partitions, ttlMs, dedupWindowMs }: TasksOptions) {
    this.client = client;
    this.#session = sessionOf(client);
    this.#queue = queue;
    this.#create = (options) => ensureJobQueue(client, queue, { partitions, ttlMs, ...options }, dedupWindowMs);
    this.#layout = new Layout(queue, this.#session.jobs, (timeoutMs) => this.#create({ timeoutMs }));
    this.#numbered = new Numbered(this.#session, this.#layout);
  }

  /** Creates the queue only if the call finds it missing, so an existing queue needs no further grant or round trip. */
  async withQueue<T>(options: CallOptions, call: () => Promise<T>): Promise<T> {
    try {
      return await call();
    } catch (error) {
      if (!hasCode(error, "NOT_FOUND")) throw error;
      await this.#create(options);
      return call();
    }
  }

  /** Gives each job its outcome. A named job must be the only one. Throws only if nothing was sent. */
  store(jobs: readonly Outgoing[], timeoutMs: number, signal: AbortSignal | undefined): Promise<unknown> {
    this.#session.checkOpen();
    const stored = this.#keys.add(jobs, timeoutMs, signal, (remainingMs) => this.#store(jobs, remainingMs, signal));
    return this.#session.enqueues.track(stored);
  }

  async cancel(name: string, key: Data | undefined, timeoutMs: number, signal: AbortSignal | undefined): Promise<boolean> {
    const args = encodeCancel(this.#queue, name, keyOf(key, name));
    try {
      // A broker runs one cancel of a connection at a time, and reads no further call while another waits.
      const reply = await this.#names.add("cancel", name, keyOf(key, name), (turn) => {
        return retry(timeoutMs, Infinity, signal, callInTurn(turn, this.#session.puts, "cancelNamed", args));
      });
      return reply.bool(RESULT);
    } catch (error) {
      if (hasCode(error, "NOT_FOUND")) return false;
      throw error;
    }
  }

  #store(jobs: readonly Outgoing[], timeoutMs: number, signal: AbortSignal | undefined): Promise<unknown> {
    if (jobs[0]?.way === "named") return this.#storeNamed(jobs[0], timeoutMs, signal);
    const idempotent = jobs.filter((job) => job.way !== "numbered");
    if (idempotent.length === 0) return this.#numbered.store(jobs, timeoutMs, signal);
    const numbered = jobs.filter((job) => job.way === "numbered");
    const stored = new IdempotentCall(this.#session.jobs, this.#layout, idempotent).store(timeoutMs, signal);
    return numbered.length === 0 ? stored : Promise.all([stored, this.#numbered.store(numbered, timeoutMs, signal)]);
  }

  async #storeNamed(job: Outgoing, timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    try {
      const { method, args } = encodePut(this.#queue, job.task, job.value, { ...job.options, key: job.key });
      const reply = await this.#names.add("enqueue", job.options.name ?? "", job.key, (turn) => {
        const call = callInTurn(turn, this.#session.jobs, method, args);
        return retry(timeoutMs, repeatableForMs(job.options), signal, (deadline, limits) => {
          return this.withQueue({ signal, timeoutMs: Math.max(deadline - now(), 0) }, () => call(deadline, limits));
        });
      });
      job.receipt = decodeReceipt(resultOf(reply));
    } catch (error) {
      job.error = error;
      job.maybeStored = !(error instanceof HQueueError) || error.maybeStored;
    }
  }
}

/** Returns a function that makes one try. */
function callInTurn(turn: Promise<unknown> | undefined, link: Link, method: string, args: Buffer) {
  return async (deadline: number, limits: CallLimits): Promise<Struct> => {
    if (turn) await within(turn, deadline - now(), noAnswer);
    return link.once(deadline, (connection) => connection.call(method, args, deadline, limits));
  };
}

/** For how long a repeat of a named put adds no second job. Its release frees its name. */
function repeatableForMs({ cron, everyMs, delayMs, deliverAt }: JobOptions): number {
  if ((cron ?? everyMs) !== undefined) return Infinity;
  // A try can reach the broker late, and the clocks can differ. One call timeout is the margin for both.
  return (deliverAt ? Number(deliverAt) - Date.now() : (delayMs ?? 0)) - DEFAULT_TIMEOUT_MS;
}
