// The types of the task layer.

import type { Message } from "../message";
import type { PutOptions, Receipt } from "../put";
import type { HandlerContext } from "../worker/runner";

/** The second argument of a task's handler. */
export interface TaskContext extends HandlerContext {
  /** The job's message, with its `jobId`, `attempt`, `isLastAttempt`, `key`, `id` and `headers`. */
  readonly message: Message;
}

/** Returning or resolving finishes the job. Throwing fails the attempt, unless the error is `Busy` or `Reject`. */
export type TaskHandler<Args, Result = unknown> = (args: Args, context: TaskContext) => Result;

/** Wraps every job. It must await `run`, and let its error through. */
export type TaskHook = (context: TaskContext, run: () => Promise<void>) => unknown;

/** The defaults of the jobs that this program enqueues for a task. */
export interface DeclareOptions {
  /** Makes its jobs unique, unless an enqueue has `unique: false`. It excludes a schedule. */
  unique?: boolean | undefined;
}

/** A task's policy, the defaults of its jobs, and the check of its arguments. */
export interface TaskOptions<Args> extends DeclareOptions {
  /** How often a job may fail or time out, even during an outage. It replaces the subscriber's `max-attempts`. */
  attempts?: number | undefined;
  /** Replaces the subscriber's `retry-min`. Each time here is from 1 ms to 365 days. */
  retryMinMs?: number | undefined;
  /** Replaces the subscriber's `retry-max`. */
  retryMaxMs?: number | undefined;
  /** How long an attempt may run. The context's `signal` is then aborted. It replaces the subscriber's `max-run-time`. */
  timeoutMs?: number | undefined;
  /** Skips a job that has been due for longer than this when it would start. */
  expiresMs?: number | undefined;
  /** Whether to run an occurrence of a schedule if a later one is waiting. By default `run`. */
  missed?: "run" | "skip" | undefined;
  /**
   * Gives the task 1 to 10,000 slots of its own, in addition to `concurrency`. Its jobs run only in these slots, and no other job does.
   * All slots share the process's event loop.
   */
  slots?: number | undefined;
  /**
   * Checks a job's JSON object before the handler gets it, for example with a Zod schema. If it throws, the attempt fails.
   * It gets each `Date` as a string. Without it, nothing checks the arguments at run time.
   */
  parse?: ((value: unknown) => Args) | undefined;
}

/** A schedule that `Tasks.run` declares, for a task without arguments. */
export type ScheduleOptions = Pick<PutOptions, "cron" | "timeZone" | "everyMs">;

/**
 * A PostgreSQL connection with an open transaction, such as a client of `pg`. The manual has adapters for other libraries.
 * The driver's own errors and timeouts apply to an enqueue in a transaction.
 *
 * An enqueue rejects for a pool or a connection outside a transaction, because a rollback could not undo the job. The error is a `TypeError`
 * unless the library wraps those of the database. That check takes a second statement, except on an idle client of `pg`.
 */
export interface Transaction {
  /** Runs one statement. The placeholders are `$1`, `$2` and so on, each once and in order. */
  query(text: string, values: (string | null)[]): PromiseLike<unknown>;
}

/**
 * The options of a put, except `partition`. Without a key, a job with a name uses that as its key, and any other job runs in parallel
 * with the rest of its task.
 */
export type EnqueueOptions = Omit<PutOptions, "partition"> & {
  /** Stores the job in this transaction's outbox, so that it runs only after a commit. It excludes `name` and `idempotencyKey`. */
  transaction?: Transaction | undefined;
  /**
   * Skips the job if an equal one starts after it was stored, and succeeds. Equal jobs never run at the same time. Jobs are equal if both
   * are unique, and have the same task, key, arguments and headers, apart from those of tracing.
   *
   * Every enqueue is still stored, and gets its own id. It excludes `name`. The default is the task's.
   */
  unique?: boolean | undefined;
};

/** The options of one job in a bulk enqueue. Give `signal` and `timeoutMs` to `Tasks.enqueueMany` instead. */
export type JobOptions = Omit<EnqueueOptions, "signal" | "timeoutMs">;

/** A call of a task for `Tasks.enqueueMany`. Only the task's `job` method can create one. */
export interface Job {
  /** The name of its task. */
  readonly task: string;
  /** The arguments, as they were given. */
  readonly args: unknown;
  /** The options as they were given, with `unique` if that is its task's default. */
  readonly options: Readonly<JobOptions>;
}

/** A task that can be enqueued. Its handler may be in another program. */
export interface DeclaredTask<Args> {
  /** The topic of its jobs. */
  readonly name: string;
  /**
   * Stores a job durably, and retries while the broker is unreachable.
   *
   * The undelayed jobs of a key are stored in the order of the calls, even if you do not await each. The exception is two jobs that both
   * have an `idempotencyKey`: if the first has to be retried, the second can overtake it.
   *
   * The arguments must be an object, and reach the handler through JSON. A `Date` arrives as a `Date`, and any other value with a `toJSON`
   * method as the result of that. A class instance arrives as a plain object, and methods and `undefined` properties are left out. With an
   * `idempotencyKey`, the properties are sorted by name.
   *
   * The call rejects with a `TypeError` for other values that JSON would change: `NaN`, infinities, a `bigint`, `undefined` in an array,
   * and objects such as `Map` and `Error`.
   *
   * A job from another language can contain an integer that JavaScript would round, or invalid UTF-8. If the handler reads or copies that
   * property, it throws `Reject`, which makes the job a dead letter.
   */
  enqueue(args: Args, options?: EnqueueOptions): Promise<Receipt>;
  /** Describes a job for `Tasks.enqueueMany`, and stores nothing. */
  job(args: Args, options?: JobOptions): Job;
}

/** A task that has its handler in this program. */
export interface Task<Args, Result = unknown> extends DeclaredTask<Args> {
  /**
   * Runs the handler in a unit test, without a broker or the hook. The arguments pass through JSON and `parse`, as in a worker.
   * `isLastAttempt` is passed on in the message. By default it is true only if the task has `attempts: 1`.
   */
  call(args: Args, context?: Partial<TaskContext> & { isLastAttempt?: boolean | undefined }): Promise<Awaited<Result>>;
}
