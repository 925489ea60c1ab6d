// The types of the task layer.

import type { Message } from "../message";
import type { PutOptions, Receipt } from "../put";
import type { HandlerContext } from "../worker/runner";

export interface TaskContext extends HandlerContext {
  /** The job's message, with its `jobId`, `attempt`, `key`, `id` and `headers`. */
  readonly message: Message;
}

/** Returning or resolving finishes the job. Throwing fails the attempt, unless the error is `Busy` or `Reject`. */
export type TaskHandler<Args, Result = unknown> = (args: Args, context: TaskContext) => Result;

/** Wraps every job. It must await `run`, and let its error through. */
export type TaskHook = (context: TaskContext, run: () => Promise<void>) => unknown;

export interface TaskOptions<Args> {
  /** How often a job may fail or time out, even during an outage. It replaces the subscriber's `max-attempts`. */
  attempts?: number | undefined;
  /** Replaces the subscriber's `retry-min`. Each time here is from 1 ms to 365 days. */
  retryMinMs?: number | undefined;
  /** Replaces the subscriber's `retry-max`. */
  retryMaxMs?: number | undefined;
  /** Replaces the subscriber's `max-run-time`. */
  timeoutMs?: number | undefined;
  /** Skips a job that has been due for longer than this when it would start. */
  expiresMs?: number | undefined;
  /** Whether to run an occurrence of a schedule if a later one is waiting. By default `run`. */
  missed?: "run" | "skip" | undefined;
  /** Gives the task 1 to 10,000 slots of its own, in addition to `concurrency`. Its jobs run only in these slots, and no other job does. */
  slots?: number | undefined;
  /** Checks a job's JSON object before the handler gets it, for example with a Zod schema. If it throws, the attempt fails. */
  parse?: ((value: unknown) => Args) | undefined;
}

/** A schedule that `Tasks.run` declares, for a task without arguments. */
export type ScheduleOptions = Pick<PutOptions, "cron" | "timeZone" | "everyMs">;

/**
 * A PostgreSQL connection with an open transaction, such as a client of `pg`.
 * The placeholders are `$1`, `$2` and so on, each once and in order.
 */
export interface Transaction {
  query(text: string, values: (string | null)[]): PromiseLike<unknown>;
}

/** Without a key, a job with a name uses that as its key, and any other job runs in parallel with the rest of its task. */
export type EnqueueOptions = Omit<PutOptions, "partition"> & {
  /** Stores the job in this transaction's outbox, so that it runs only after a commit. It excludes `name` and `idempotencyKey`. */
  transaction?: Transaction | undefined;
};

export type JobOptions = Omit<EnqueueOptions, "signal" | "timeoutMs">;

/** A call of a task for `Tasks.enqueueMany`. Only the task's `job` method can create one. */
export interface Job {
  readonly task: string;
  readonly args: unknown;
  readonly options: Readonly<JobOptions>;
}

/** A task that can be enqueued. Its handler may be in another program. */
export interface DeclaredTask<Args> {
  /** The topic of its jobs. */
  readonly name: string;
  /** Stores a job durably, and retries while the broker is unreachable. The arguments must be a JSON object. */
  enqueue(args: Args, options?: EnqueueOptions): Promise<Receipt>;
  /** Describes a job for `Tasks.enqueueMany`, and stores nothing. */
  job(args: Args, options?: JobOptions): Job;
}

export interface Task<Args, Result = unknown> extends DeclaredTask<Args> {
  /** Runs the handler in a unit test, without a broker or the hook. The arguments pass through JSON and `parse`, as in a worker. */
  call(args: Args, context?: Partial<TaskContext>): Promise<Awaited<Result>>;
}
