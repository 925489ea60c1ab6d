// The task layer: named functions that run as jobs. It reaches the brokers only through `Client`, `Queue` and `Worker`.

import { checkInteger, checkText } from "../check";
import { Client, type QueueOptions } from "../client";
import { hasCode } from "../errors";
import { Log, type Logger } from "../log";
import { type Data, encodeMessage, ReceivedMessage } from "../message";
import type { CallOptions } from "../net/link";
import { encodePut } from "../put";
import type { Queue } from "../queue";
import { ignorable } from "../time";
import { decode } from "../wire/reader";
import type { WorkerState } from "../worker/mail";
import type { WorkerOptions } from "../worker/subscription";
import type { Worker } from "../worker/worker";
import { type Definition, encodeArguments, listener } from "./listener";
import { Recorder, type Recording } from "./recording";
import { Sender } from "./sender";
import { Startup } from "./startup";
import type { ScheduleOptions, Task, TaskContext, TaskHandler, TaskHook, TaskOptions } from "./task";

/** `partitions` and `ttlMs` apply if the queue has to be created. */
export interface TasksOptions extends QueueOptions {
  /** By default a client is created on first use, from `HQUEUE_CONNECT` and the other variables. */
  client?: Client | undefined;
  /** How long an enqueue or a cancel may take, including its retries, up to 60 s. By default 30 s. */
  timeoutMs?: number | undefined;
  around?: TaskHook | undefined;
  /** Gets the warnings of the task layer, and of the client that it creates. By default `console`. */
  logger?: Logger | undefined;
}

const SUBSCRIBER = "tasks";

/** The tasks of one queue. Defining them needs no broker. */
export class Tasks {
  readonly #queueName: string;
  readonly #options: TasksOptions;
  readonly #log: Log;
  readonly #sender: Sender;
  readonly #definitions = new Map<string, Definition>();
  #ownClient: Client | undefined;
  #recorder: Recorder | undefined;
  #running: { stop: AbortController; done: Promise<void> } | undefined;
  #worker: Worker | undefined;

  constructor(queue: string, options: TasksOptions = {}) {
    this.#queueName = checkText("the name of a queue", queue);
    this.#options = options;
    this.#log = new Log(options.logger);
    this.#sender = new Sender(() => this.#client(), queue, options, options.timeoutMs);
  }

  /** The queue, for `explain` and `lag`. */
  get queue(): Queue {
    return this.#client().queue(this.#queueName);
  }

  /** The state of the worker, for health checks. */
  get state(): WorkerState {
    return this.#running ? (this.#worker?.state ?? "CONNECTING") : "STOPPED";
  }

  /** Defines a task. Its argument is a JSON object, or nothing. Only a task without an argument can have a schedule. */
  task<Args extends object | void = void, Result = unknown>(
    name: string,
    handler: TaskHandler<Args, Result>,
    options?: TaskOptions<Args> & ([Args] extends [void] ? ScheduleOptions : unknown),
  ): Task<Args, Result> {
    const given: TaskOptions<Args> & ScheduleOptions = options ?? {};
    const { attempts, parse = (value: unknown) => value as Args, cron, timeZone, everyMs } = given;
    const schedule = (cron ?? timeZone ?? everyMs) === undefined ? undefined : { cron, timeZone, everyMs };
    // An invalid name or schedule fails here, and not when the worker starts.
    encodePut("", name, "", schedule ? { ...schedule, name } : {});
    if (attempts !== undefined) checkInteger("attempts", attempts, 1);
    if (typeof handler !== "function") throw new TypeError("the handler must be a function");
    if (this.#definitions.has(name)) throw new TypeError(`there are two tasks named ${name}`);
    this.#definitions.set(name, { attempts, schedule, run: (args, context) => handler(parse(args), context) });
    return {
      name,
      enqueue: async (args, put = {}) => (this.#recorder ?? this.#sender).put(name, encodeArguments(name, args), put),
      call: async (args, context): Promise<Awaited<Result>> => await handler(args, { ...directContext(name), ...context }),
    };
  }

  /** Cancels a named job or a schedule, and returns whether it was pending. Without a key, the name is the key. */
  async cancel(job: { name: string; key?: Data | undefined }, options: CallOptions = {}): Promise<boolean> {
    return (this.#recorder ?? this.#sender).cancel(checkText("name", job.name), job.key, options);
  }

  /**
   * Runs the worker until `signal` is aborted or `close` is called, and resolves when it has drained. It waits for a broker that is down,
   * and rejects on an error that waiting does not fix.
   */
  async run(options: WorkerOptions = {}): Promise<void> {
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
    }
  }

  /** Drains the worker, and then closes the client unless the application passed it in. */
  close(): Promise<void> {
    this.#running?.stop.abort();
    // `run` reports the worker's error.
    return ignorable(Promise.allSettled([this.#running?.done]).then(() => this.#ownClient?.close()));
  }

  /** Records enqueues and cancels instead of sending them, until the recording is stopped. This is for unit tests. */
  record(): Recording {
    const recorder = new Recorder();
    this.#recorder = recorder;
    const stop = () => {
      if (this.#recorder === recorder) this.#recorder = undefined;
    };
    return { enqueued: recorder.enqueued, cancelled: recorder.cancelled, stop };
  }

  #client(): Client {
    return this.#options.client ?? (this.#ownClient ??= new Client({ logger: this.#options.logger }));
  }

  async #serve(options: WorkerOptions, stop: AbortController): Promise<void> {
    const { signal } = stop;
    const startup = new Startup(this.queue, this.#log, signal);
    const handler = listener(this.#definitions, this.#options.around, this.#log);
    const { concurrency, drainTimeoutMs } = options;
    const subscription = { concurrency, drainTimeoutMs, signal, start: "earliest", options: { ordering: "key", ...options.options } };
    try {
      const subscribe = (queue: Queue) => queue.subscribe(SUBSCRIBER, handler, subscription);
      this.#worker = await startup.patiently(() => this.#sender.withQueue({ signal }, subscribe));
      await startup.declareSchedules(this.#sender, this.#definitions);
      await startup.reportStaleSchedules(this.#definitions);
      await this.#worker.closed;
    } catch (error) {
      const isStopped = (signal.aborted && error === signal.reason) || hasCode(error, "CLOSED");
      await this.#worker?.close();
      if (!isStopped) throw error;
    }
  }
}

/** The context of a direct call: an empty message at its first attempt, and signals that are never aborted. */
function directContext(task: string): TaskContext {
  const message = new ReceivedMessage(decode(encodeMessage(task, "{}", undefined)), 0, 1);
  return { message, signal: new AbortController().signal, stopping: new AbortController().signal };
}
