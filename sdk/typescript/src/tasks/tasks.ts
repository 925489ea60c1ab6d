// The task layer: named functions that run as jobs.

import { checkFlag, checkInteger, checkNumber, checkText } from "../check";
import { Client, DEFAULT_TIMEOUT_MS } from "../client";
import type { QueueOptions } from "../declare";
import { hasCode } from "../errors";
import { checkJobId, type JobState, type JobStatus } from "../job-status";
import { Log, type Logger } from "../log";
import { type Data, encodeMessage, ReceivedMessage } from "../message";
import type { CallOptions } from "../net/link";
import { checkOptions } from "../options";
import { encodePut } from "../put";
import type { Queue } from "../queue";
import { ignorable } from "../time";
import { decode } from "../wire/reader";
import type { WorkerState } from "../worker/mail";
import type { WorkerOptions } from "../worker/subscription";
import { type TaskLink, TASKS } from "../worker/tasks";
import type { Worker } from "../worker/worker";
import { decodeArguments, encodeArguments, type EncodedArguments } from "./arguments";
import { DATES_HEADER, restoreDates } from "./dates";
import { Enqueuer, QueueJob } from "./enqueuer";
import { withHeader } from "./headers";
import { type Definition, listener } from "./listener";
import { type JobCounts, type ListedJob, type ListOptions, SUBSCRIBER, type TaskCallOptions } from "./manager";
import { policyOf } from "./policy";
import { Recorder, type Recording } from "./recording";
import { Sender } from "./sender";
import { Startup } from "./startup";
import type {
  DeclaredTask,
  DeclareOptions,
  Job,
  JobOptions,
  ScheduleOptions,
  Task,
  TaskContext,
  TaskHandler,
  TaskHook,
  TaskOptions,
} from "./task";

/** The settings of {@link Tasks}. `ttlMs` never deletes an unfinished job. */
export interface TasksOptions extends QueueOptions {
  /** How long an idempotency key is remembered, from 2 minutes, the default, to 24 hours. It applies to an existing queue as `ttlMs` does. */
  dedupWindowMs?: number | undefined;
  /** The client to use, which `close` then leaves open. By default one is created on first use, from `HQUEUE_CONNECT` and the other variables. */
  client?: Client | undefined;
  /** How long an enqueue or any other call but `wait` may take, including its retries, up to 60 s. By default 30 s. */
  timeoutMs?: number | undefined;
  /** Wraps every job, for example for tracing or clean-up. */
  around?: TaskHook | undefined;
  /** Gets the warnings and errors of the task layer, and of the client that it creates. By default `console`. */
  logger?: Logger | undefined;
  /**
   * Lets JSON change arguments, for example round a large integer or empty an `Error`, instead of failing. Off by default.
   * `NaN`, infinities, a `bigint`, a `Map`, a `Set` and a promise are still refused.
   */
  lossyArguments?: boolean | undefined;
}

/** The retries of a delayed job need the default window, and a broker allows no more than a day. */
const MIN_DEDUP_WINDOW_MS = 120_000;
const MAX_DEDUP_WINDOW_MS = 86_400_000;

/** The tasks of one queue. Defining them needs no broker. */
export class Tasks {
  readonly #queueName: string;
  readonly #options: TasksOptions;
  readonly #log: Log;
  readonly #enqueuer: Enqueuer;
  /** Every task. Those with a handler also have a definition. */
  readonly #names = new Set<string>();
  readonly #definitions = new Map<string, Definition>();
  #currentSender: Sender | undefined;
  #running: { stop: AbortController; done: Promise<void> } | undefined;
  #worker: Worker | undefined;
  #link: TaskLink | undefined;
  #closing: Promise<void> | undefined;

  /** Takes the name of the queue. It connects on first use, and the first enqueue or worker creates the queue if it is missing. */
  constructor(queue: string, options: TasksOptions = {}) {
    this.#queueName = checkText("the name of a queue", queue);
    this.#options = checkOptions("Tasks", options);
    checkInteger("dedupWindowMs", options.dedupWindowMs ?? MIN_DEDUP_WINDOW_MS, MIN_DEDUP_WINDOW_MS, MAX_DEDUP_WINDOW_MS);
    this.#log = new Log(options.logger);
    this.#enqueuer = new Enqueuer(queue, () => this.#sender(), options.timeoutMs);
  }

  /** The queue, for `explain` and `lag`. */
  get queue(): Queue {
    return this.#sender().client.queue(this.#queueName);
  }

  /** The state of the worker, for health checks. */
  get state(): WorkerState {
    return this.#running ? (this.#worker?.state ?? "CONNECTING") : "STOPPED";
  }

  /**
   * Defines a task. Its argument is a JSON object, or nothing. Only a task without an argument can have a schedule.
   *
   * Call this before `run`. A later call makes the worker reconnect, which can repeat a job that finishes at that moment.
   * It throws a `TypeError` if the name is taken. {@link DeclaredTask.enqueue} says which arguments a job can have.
   */
  task<Args extends object | void = void, Result = unknown>(
    name: string,
    handler: TaskHandler<Args, Result>,
    options?: TaskOptions<Args> & ([Args] extends [void] ? ScheduleOptions : unknown),
  ): Task<Args, Result> {
    const given: TaskOptions<Args> & ScheduleOptions = options ?? {};
    checkOptions("task", given);
    const { parse, unique, cron, timeZone, everyMs } = given;
    const schedule = (cron ?? timeZone ?? everyMs) === undefined ? undefined : { cron, timeZone, everyMs };
    // An invalid name or schedule fails here, and not when the worker starts.
    encodePut("", name, "", schedule ? { ...schedule, name } : {});
    if (unique && schedule) {
      throw new TypeError(`task ${name} has a schedule, so it cannot be unique: pass unique: true to its enqueues instead`);
    }
    const policy = policyOf(name, given, schedule !== undefined);
    if (typeof handler !== "function") throw new TypeError("the handler must be a function");
    const declared = this.declare<Args>(name, { unique });
    const convert = (json: object, { message }: TaskContext) => (parse ? parse(json) : (restoreDates(json, message) as Args));
    this.#definitions.set(name, { policy, schedule, run: (args, context) => handler(convert(args, context), context) });
    this.#link?.add?.(policy);
    return {
      ...declared,
      call: async (args, { isLastAttempt = given.attempts === 1, ...context } = {}): Promise<Awaited<Result>> => {
        const { lossyArguments } = this.#options;
        const direct = directContext(name, encodeArguments(name, args, lossyArguments), isLastAttempt);
        return await handler(convert(decodeArguments(direct.message.value, lossyArguments), direct), { ...direct, ...context });
      },
    };
  }

  /** Declares a task that this program only enqueues. Its worker gets none of those jobs. */
  declare<Args extends object | void = void>(name: string, defaults: DeclareOptions = {}): DeclaredTask<Args> {
    encodePut("", name, "", {});
    const isUnique = checkFlag("unique", checkOptions("declare", defaults).unique);
    if (this.#names.has(name)) throw new TypeError(`there are two tasks named ${name}`);
    this.#names.add(name);
    const encode = (args: Args) => encodeArguments(name, args, this.#options.lossyArguments);
    const complete = (call: "enqueue" | "job", options: JobOptions) => {
      checkOptions(call, options);
      return isUnique && options.unique === undefined ? { ...options, unique: true } : options;
    };
    return {
      name,
      enqueue: async (args, options = {}) => this.#enqueuer.enqueue(name, encode(args), complete("enqueue", options)),
      job: (args, options = {}) => new QueueJob(this.#queueName, name, args, encode(args), complete("job", options)),
    };
  }

  /**
   * Stores the jobs in batches, keeps the order of each key, and returns their number. `timeoutMs` applies to each batch. It is not atomic:
   * after a failure it stops, and rejects with an `EnqueueManyError` that says which jobs are stored.
   *
   * Create the jobs with {@link DeclaredTask.job}. Consecutive jobs with the same `transaction` object share a statement, so create an
   * adapter only once for each transaction.
   *
   * The named jobs of an array are sent in batches. Those of any other iterable are stored one by one, with up to two jobs read ahead.
   */
  async enqueueMany(jobs: Iterable<Job> | AsyncIterable<Job>, options: CallOptions = {}): Promise<number> {
    return this.#enqueuer.enqueueMany(jobs, checkOptions("enqueueMany", options));
  }

  /**
   * Like `enqueueMany` for an array, and returns the id of each job in the same order. A duplicate has the id of its original. If any job has
   * a transaction, it rejects with a `TypeError` and stores nothing, because such a job gets its id only after the commit.
   *
   * Other failures cause an `EnqueueManyError`, which has no ids.
   */
  async enqueueManyWithIds(jobs: readonly Job[], options: CallOptions = {}): Promise<string[]> {
    return this.#enqueuer.enqueueManyWithIds(jobs, checkOptions("enqueueManyWithIds", options));
  }

  /**
   * Cancels a named job or a schedule, and returns whether it was pending. Without a key, the name is the key.
   *
   * To cancel by id, use `cancelJob`.
   */
  async cancel(job: { name: string; key?: Data | undefined }, options: CallOptions = {}): Promise<boolean> {
    if (typeof job === "string") throw new TypeError("cancel takes { name, key }. To cancel a job by its id, use cancelJob");
    return this.#enqueuer.cancel(checkText("name", job.name), job.key, checkOptions("cancel", options));
  }

  /**
   * Cancels a scheduled, queued, retrying or running job. A running one has its `signal` aborted. The call is safe to repeat, so the SDK
   * retries it for `timeoutMs`.
   *
   * It returns true if the job is now `skipped` with the reason `cancelled`, also on a repeated call. Such a job does not start again.
   * It returns false if the job is unknown or has ended in another way. A dead letter stays.
   *
   * It needs the grant `operate`. For a scheduled job `produce` is enough, and for a due one `consume:QUEUE:tasks`. The call rejects with:
   *
   * - a `TypeError` if the id is empty or is not a string
   * - `INVALID` if the id is malformed
   * - `WRONG_STATE` if the id belongs to a schedule
   * - `NOT_FOUND` or `FORBIDDEN` if the queue or the grant is missing
   */
  async cancelJob(jobId: string | undefined, options: CallOptions = {}): Promise<boolean> {
    return this.#enqueuer.manage(checkOptions("cancelJob", options), (manager, limits) => manager.cancelJob(checkJobId(jobId), limits));
  }

  /**
   * Runs a scheduled or retrying job now, or gives a dead one new attempts. It returns true then, and also if the job is queued or running.
   * It needs the grant `operate`.
   *
   * After an error with `maybeStored`, the SDK does not repeat the call, because the job may have run and died again.
   */
  async retryJob(jobId: string | undefined, options: CallOptions = {}): Promise<boolean> {
    return this.#enqueuer.manage(checkOptions("retryJob", options), (manager, limits) => manager.retryJob(checkJobId(jobId), limits));
  }

  /**
   * Says what has become of a job, by the `jobId` of its receipt or message. Any process with the `produce` grant can call it. It has the
   * errors of `Client.jobStatus`. During a recording the state is `unknown`, or `skipped` after `cancelJob`.
   */
  async status(jobId: string | undefined, options: CallOptions = {}): Promise<JobStatus> {
    return this.#enqueuer.manage(checkOptions("status", options), (manager, limits) => manager.status(checkJobId(jobId), limits));
  }

  /**
   * Waits until a job has ended, and returns its status, which is `succeeded`, `dead`, `skipped` or `unknown`.
   *
   * It rejects with `TIMEOUT` after `timeoutMs`, which is 30 s by default and has no upper limit, and with `CLOSED` if the client is closed
   * meanwhile. The job goes on in both cases.
   */
  async wait(jobId: string | undefined, options: CallOptions = {}): Promise<JobStatus> {
    const { timeoutMs = DEFAULT_TIMEOUT_MS, signal } = checkOptions("wait", options);
    return this.#enqueuer.manager.wait(checkJobId(jobId), checkNumber("timeoutMs", timeoutMs, 0), signal);
  }

  /** Counts the jobs in each state, without reading them. It needs the grant `monitor`. */
  async counts(options: TaskCallOptions = {}): Promise<JobCounts> {
    return this.#enqueuer.manage(checkOptions("counts", options), (manager, limits) => manager.counts(limits));
  }

  /**
   * Lists the jobs in one state, and fetches them in pages as you iterate. Those that have ended come newest first, and the others oldest
   * first. It needs the grant `monitor`, and `operate` to select by key.
   */
  async *jobs(state: Exclude<JobState, "unknown">, options: ListOptions = {}): AsyncGenerator<ListedJob, void> {
    checkText("state", state);
    checkOptions("jobs", options);
    let cursor = "";
    do {
      const page = await this.#enqueuer.manage(options, (manager, limits) => manager.page(state, cursor, limits));
      for (const job of page.jobs) {
        options.signal?.throwIfAborted();
        yield job;
      }
      cursor = page.cursor ?? "";
    } while (cursor);
  }

  /** Stops all workers from starting jobs, of one task or of all. Running jobs finish, and enqueues go on. It needs the grant `operate`. */
  async pause(options: TaskCallOptions = {}): Promise<void> {
    return this.#enqueuer.manage(checkOptions("pause", options), (manager, limits) => manager.setPaused(true, limits));
  }

  /** Ends a `pause` with the same `task`. A task that was paused by its name stays paused after a call without one. */
  async unpause(options: TaskCallOptions = {}): Promise<void> {
    return this.#enqueuer.manage(checkOptions("unpause", options), (manager, limits) => manager.setPaused(false, limits));
  }

  /**
   * Runs the worker until `signal` is aborted or `close` is called, and resolves when it has drained. It waits for a broker that is down,
   * and rejects on an error that waiting does not fix, if the drain times out, and with `HUNG` if hung jobs fill the shared slots or
   * those of a task. Let that error end the process, so that a supervisor restarts it.
   *
   * The worker gets only the jobs of the tasks that have a handler here, and declares their schedules. Each job starts in the async context
   * of this call, so an `AsyncLocalStorage` store that a job sets with `enterWith` does not reach the next job.
   */
  async run(options: WorkerOptions = {}): Promise<void> {
    checkOptions("run", options);
    if (this.#running) throw new TypeError("the worker is already running");
    if (options.signal?.aborted) return;
    const stop = new AbortController();
    const abort = () => stop.abort();
    options.signal?.addEventListener("abort", abort, { once: true });
    this.#running = { stop, done: this.#serve(options, stop) };
    try {
      await this.#running.done;
    } finally {
      options.signal?.removeEventListener("abort", abort);
      this.#running = undefined;
      this.#worker = undefined;
      this.#link = undefined;
    }
  }

  /**
   * Drains the worker, waits for the enqueues and cancels in progress, and closes the client unless the application passed it in.
   * Rejects if the drain times out. A later call connects again.
   */
  close(): Promise<void> {
    this.#closing = ignorable(this.#close(this.#closing));
    return this.#closing;
  }

  /**
   * Records enqueues and cancels instead of sending them, until the recording is stopped. This is for unit tests.
   *
   * During a recording, `cancelJob` returns true for a job of that recording, whose status is then `skipped` with the reason `cancelled`.
   * It returns false for any other id. `wait` returns the status at once, `counts` and `jobs` find no jobs, `retryJob` returns false, and
   * `pause` and `unpause` do nothing.
   */
  record(): Recording {
    const recorder = new Recorder();
    this.#enqueuer.recorder = recorder;
    const stop = () => {
      if (this.#enqueuer.recorder === recorder) this.#enqueuer.recorder = undefined;
    };
    return { enqueued: recorder.enqueued, cancelled: recorder.cancelled, cancelledJobs: recorder.cancelledJobs, stop };
  }

  #sender(): Sender {
    const { client, logger } = this.#options;
    return (this.#currentSender ??= new Sender(client ?? new Client({ logger }), this.#queueName, this.#options));
  }

  async #close(earlier: Promise<void> | undefined): Promise<void> {
    const worker = this.#worker;
    this.#running?.stop.abort();
    // `run` reports an error of its start. Running tasks can still enqueue while the worker drains.
    await Promise.allSettled([earlier, this.#running?.done]);
    const client = this.#options.client ? undefined : this.#currentSender?.client;
    if (client) this.#currentSender = undefined;
    await this.#enqueuer.pending.settled();
    await client?.close();
    await worker?.closed;
  }

  #newLink(startup: Startup): TaskLink {
    return {
      log: this.#options.logger && this.#log,
      list: () => [...this.#definitions.values()].map(({ policy }) => policy),
      onAttach: () => startup.noteAttach(),
    };
  }

  async #serve(options: WorkerOptions, stop: AbortController): Promise<void> {
    const { signal } = stop;
    const sender = this.#sender();
    const { queue } = this;
    const startup = new Startup(queue, sender, this.#log, signal);
    const handler = listener(this.#definitions, this.#options.around, this.#options.lossyArguments ?? false);
    this.#link = this.#newLink(startup);
    const { concurrency, drainTimeoutMs, stopOnHang } = options;
    const settings = { ordering: "key", ...options.options };
    const subscription = { concurrency, drainTimeoutMs, stopOnHang, signal, start: "earliest", options: settings, [TASKS]: this.#link };
    try {
      const subscribe = () => queue.subscribe(SUBSCRIBER, handler, subscription);
      const worker = await startup.patiently(() => sender.withQueue({ signal }, subscribe));
      this.#worker = worker;
      // Closing the client also ends the worker.
      void ignorable(worker.closed.finally(() => stop.abort()));
      await startup.declareSchedules(this.#definitions);
      await startup.reportStaleSchedules(this.#definitions, this.#names);
      await startup.restoreSchedules(this.#definitions);
      await worker.closed;
    } catch (error) {
      const isStopped = (signal.aborted && error === signal.reason) || (this.#worker && hasCode(error, "CLOSED"));
      const drained = this.#worker?.close();
      await (isStopped ? drained : Promise.allSettled([drained]));
      if (!isStopped) throw error;
    }
  }
}

/** The context of a direct call: a message at its first attempt, and signals that are never aborted. */
function directContext(task: string, { json, dates }: EncodedArguments, isLastAttempt: boolean): TaskContext {
  const encoded = encodeMessage(task, json, withHeader(undefined, DATES_HEADER, dates));
  const message = new ReceivedMessage(decode(encoded), 0, 1, false, isLastAttempt);
  return { message, signal: new AbortController().signal, stopping: new AbortController().signal };
}
