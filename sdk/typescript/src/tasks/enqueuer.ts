// Directs enqueues and the other calls about jobs to the brokers, to a transaction or to a recording.

import { checkData, checkNumber, checkText } from "../check";
import { DEFAULT_TIMEOUT_MS } from "../client";
import type { Data } from "../message";
import type { CallOptions } from "../net/link";
import { Pending } from "../pending";
import type { Receipt } from "../put";
import type { EncodedArguments } from "./arguments";
import type { ListOptions, Managing } from "./manager";
import { Many } from "./many";
import { putInOutbox } from "./outbox";
import { errorOf, Outgoing } from "./outgoing";
import type { Recorder } from "./recording";
import type { Sender } from "./sender";
import type { EnqueueOptions, Job, JobOptions } from "./task";

/** The last try has to fall within the default deduplication window of two minutes. */
const MAX_TIMEOUT_MS = 60_000;

function checkTimeout(timeoutMs: number): number {
  return checkNumber("timeoutMs", timeoutMs, 1, MAX_TIMEOUT_MS);
}

/** It holds the encoded arguments, so the caller may change or reuse their object. */
export class QueueJob implements Job {
  readonly task: string;
  readonly args: unknown;
  readonly options: JobOptions;
  readonly #queue: string;
  readonly #value: EncodedArguments;

  constructor(queue: string, task: string, args: unknown, value: EncodedArguments, options: JobOptions) {
    this.task = task;
    this.args = args;
    this.options = { ...options };
    this.#queue = queue;
    this.#value = value;
  }

  static prepare(job: Job, queue: string): Outgoing {
    if (!(job instanceof QueueJob)) throw new TypeError("enqueueMany takes the results of task.job()");
    if (job.#queue !== queue) throw new TypeError(`task ${job.task} belongs to queue ${job.#queue}, not to ${queue}`);
    return new Outgoing(job.task, job.#value, job.options);
  }
}

export class Enqueuer {
  readonly pending = new Pending();
  recorder: Recorder | undefined;
  readonly #queue: string;
  readonly #sender: () => Sender;
  readonly #timeoutMs: number;

  /** `sender` is called only when a broker is needed. */
  constructor(queue: string, sender: () => Sender, timeoutMs = DEFAULT_TIMEOUT_MS) {
    this.#queue = queue;
    this.#sender = sender;
    this.#timeoutMs = checkTimeout(timeoutMs);
  }

  get manager(): Managing {
    return this.recorder ?? this.#sender().manager;
  }

  async enqueue(task: string, value: EncodedArguments, options: EnqueueOptions): Promise<Receipt> {
    const job = new Outgoing(task, value, { ...options });
    await this.pending.track(this.#store([job], this.#sender, checkTimeout(options.timeoutMs ?? this.#timeoutMs), options.signal));
    if (!job.receipt) throw errorOf(job);
    return job.receipt;
  }

  enqueueMany(jobs: Iterable<Job> | AsyncIterable<Job>, { signal, timeoutMs = this.#timeoutMs }: CallOptions, ids?: string[]): Promise<number> {
    const isIterable = typeof jobs === "object" && jobs !== null && (Symbol.iterator in jobs || Symbol.asyncIterator in jobs);
    if (!isIterable) throw new TypeError("enqueueMany takes an iterable or an async iterable of jobs");
    checkTimeout(timeoutMs);
    // The call keeps its client while `Tasks.close` waits for it.
    let sender: Sender | undefined;
    const many = new Many(
      (job) => QueueJob.prepare(job, this.#queue),
      (chunk) => this.#store(chunk, () => (sender ??= this.#sender()), timeoutMs, signal),
      ids,
    );
    return this.pending.track(many.run(jobs, signal));
  }

  async enqueueManyWithIds(jobs: readonly Job[], options: CallOptions): Promise<string[]> {
    if (!Array.isArray(jobs)) throw new TypeError("enqueueManyWithIds takes an array of jobs");
    const index = jobs.findIndex((job) => job instanceof QueueJob && job.options.transaction !== undefined);
    if (index >= 0) throw new TypeError(`the job at index ${index} has a transaction, so it gets its id only after the commit: use enqueueMany`);
    const ids = new Array<string>(jobs.length);
    // The application may change its array while the call waits.
    await this.enqueueMany([...jobs], options, ids);
    return ids;
  }

  async cancel(name: string, key: Data | undefined, { signal, timeoutMs = this.#timeoutMs }: CallOptions): Promise<boolean> {
    return this.recorder?.cancel(name, key) ?? this.pending.track(this.#sender().cancel(name, key, checkTimeout(timeoutMs), signal));
  }

  /** Checks the options of a call, gives it the default timeout, and makes `Tasks.close` wait for it. */
  manage<T>(options: ListOptions, call: (manager: Managing, options: ListOptions) => Promise<T>): Promise<T> {
    const { task, key, signal, timeoutMs = this.#timeoutMs } = options;
    if (task !== undefined) checkText("task", task);
    if (key !== undefined) checkData("key", key);
    checkTimeout(timeoutMs);
    return this.pending.track(call(this.manager, { task, key, signal, timeoutMs }));
  }

  #store(jobs: Outgoing[], sender: () => Sender, timeoutMs: number, signal: AbortSignal | undefined): Promise<unknown> {
    signal?.throwIfAborted();
    if (this.recorder) {
      for (const job of jobs) this.recorder.put(job);
      return Promise.resolve();
    }
    const transaction = jobs[0]?.options.transaction;
    return transaction ? putInOutbox(this.#queue, transaction, jobs) : sender().store(jobs, timeoutMs, signal);
  }
}
