// Stores and cancels the jobs of one queue through one client, and retries while the broker restarts.

import { type Client, sessionOf } from "../client";
import { type Declaration, declareQueue } from "../declare";
import { hasCode, HQueueError, withMaybeStored } from "../errors";
import * as F from "../fields";
import type { Data } from "../message";
import type { CallOptions } from "../net/link";
import { Layout } from "../producer/layout";
import type { Session } from "../session";
import { RESULT } from "../wire/framing";
import { Writer } from "../wire/writer";
import { IdempotentCall } from "./idempotent";
import { KeyOrder } from "./keys";
import { Manager } from "./manager";
import { Named } from "./named";
import { Numbered } from "./numbered";
import { isNamed, type Outgoing } from "./outgoing";
import type { ScheduleOptions } from "./task";
import type { TasksOptions } from "./tasks";

export class Sender {
  readonly client: Client;
  readonly manager: Manager;
  readonly #session: Session;
  readonly #declaration: Declaration;
  readonly #layout: Layout;
  readonly #numbered: Numbered;
  readonly #named: Named;
  readonly #keys = new KeyOrder();
  #isDeclarationDue = true;

  constructor(client: Client, queue: string, { partitions, ttlMs, dedupWindowMs }: TasksOptions) {
    this.client = client;
    this.#session = sessionOf(client);
    this.manager = new Manager(this.#session, queue);
    this.#declaration = { partitions, ttlMs, dedupWindowMs, purpose: "jobs" };
    this.#layout = new Layout(queue, this.#session.jobs, (timeoutMs, lookUp) => this.withQueue({ timeoutMs }, lookUp));
    this.#numbered = new Numbered(this.#session, this.#layout);
    this.#named = new Named(this.#session, queue, (options, call) => this.withQueue(options, call));
  }

  /** Declares the queue before the first call, and again if a call finds it missing. */
  async withQueue<T>(options: CallOptions, call: () => Promise<T>): Promise<T> {
    if (this.#isDeclarationDue) await this.#declare(options);
    try {
      return await call();
    } catch (error) {
      if (!hasCode(error, "NOT_FOUND")) throw error;
      await this.#declare(options);
      return call();
    }
  }

  /** Gives each job its outcome. Throws only if nothing was sent. */
  store(jobs: readonly Outgoing[], timeoutMs: number, signal: AbortSignal | undefined): Promise<unknown> {
    this.#session.checkOpen();
    const named = jobs.filter(isNamed);
    if (named.length === jobs.length) return this.#session.enqueues.track(this.#named.store(named, timeoutMs, signal));
    const unnamed = named.length === 0 ? jobs : jobs.filter((job) => !job.naming);
    const isBulk = unnamed.length > 1;
    const stored = this.#keys.add(unnamed, timeoutMs, signal, (ready, remainingMs) => this.#store(ready, remainingMs, signal, isBulk));
    return this.#session.enqueues.track(named.length === 0 ? stored : Promise.all([stored, this.#named.store(named, timeoutMs, signal)]));
  }

  cancel(name: string, key: Data | undefined, timeoutMs: number, signal: AbortSignal | undefined): Promise<boolean> {
    return this.#named.cancel(name, key, timeoutMs, signal);
  }

  /** Describes the stored rule of a task's schedule. The result is empty if that is the given rule. */
  async compareSchedule(task: string, { cron, timeZone, everyMs }: ScheduleOptions, options: CallOptions): Promise<string> {
    const args = new Writer()
      .data(F.COMPARE_SCHEDULE_ARGS_QUEUE_NAME, this.#layout.queue)
      .data(F.COMPARE_SCHEDULE_ARGS_NAME, task)
      .data(F.COMPARE_SCHEDULE_ARGS_KEY, task)
      .data(F.COMPARE_SCHEDULE_ARGS_CRON, cron ?? "")
      .data(F.COMPARE_SCHEDULE_ARGS_TIME_ZONE, timeZone ?? "")
      .i64(F.COMPARE_SCHEDULE_ARGS_EVERY_MS, Math.ceil(everyMs ?? 0));
    return (await this.#session.queries.call("compareSchedule", args.finish(), true, options)).text(RESULT) ?? "";
  }

  async #declare(options: CallOptions): Promise<void> {
    try {
      await declareQueue(this.#session, this.#layout.queue, this.#declaration, options);
    } catch (error) {
      // No job has been sent yet.
      throw error instanceof HQueueError ? withMaybeStored(error, false) : error;
    }
    this.#isDeclarationDue = false;
  }

  #store(jobs: readonly Outgoing[], timeoutMs: number, signal: AbortSignal | undefined, isBulk: boolean): Promise<unknown> {
    const idempotent = jobs.filter((job) => job.way !== "numbered");
    if (idempotent.length === 0) return this.#numbered.store(jobs, timeoutMs, signal);
    const numbered = jobs.filter((job) => job.way === "numbered");
    const stored = new IdempotentCall(this.#session.jobs, this.#layout, idempotent, isBulk, this.#isDeclarationDue).store(timeoutMs, signal);
    return numbered.length === 0 ? stored : Promise.all([stored, this.#numbered.store(numbered, timeoutMs, signal)]);
  }
}
