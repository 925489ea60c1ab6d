// Runs the handler over offered pushes, on the application's thread.

import { AsyncResource } from "node:async_hooks";
import { setMaxListeners } from "node:events";
import * as F from "../fields";
import type { Log } from "../log";
import { type Message, ReceivedMessage } from "../message";
import { now } from "../time";
import { decode } from "../wire/reader";
import { failureOf } from "./failure";
import type { FailedJob, Offer } from "./mail";
import { attemptAt, FAILED, type Failure, REJECTED } from "./push";
import type { Starts } from "./starts";
import type { TaskLink } from "./tasks";

/** The second argument of a handler. */
export interface HandlerContext {
  /**
   * Aborted when the job times out, is cancelled or is otherwise abandoned, or when the drain times out. Its message may then be running
   * elsewhere.
   */
  readonly signal: AbortSignal;
  /** Aborted when the worker starts to drain. A long job can then save its progress and throw `Busy`. */
  readonly stopping: AbortSignal;
}

/**
 * Handles one message.
 *
 * | The handler | The message |
 * |---|---|
 * | Returns or resolves | Is consumed |
 * | Throws `Busy` | Comes again later, and loses no attempt |
 * | Throws `Reject` | Is out of attempts at once |
 * | Throws anything else | Is retried. The broker keeps the error and its stack trace |
 *
 * The stored text of an error includes each `cause`, and the members of an `AggregateError`.
 */
export type Handler = (message: Message, context: HandlerContext) => unknown;

/** One call of the handler. Most handlers never read `signal`, which is costly to create, so it is created on demand. */
class Job {
  #controller: AbortController | undefined;

  get controller(): AbortController {
    return (this.#controller ??= new AbortController());
  }
}

const JOB = Symbol("job");

/** An own property survives a spread of the context. All contexts share the getter, since one each would give each its own shape. */
const SIGNAL: PropertyDescriptor = {
  enumerable: true,
  configurable: true,
  get(this: { [JOB]: Job }) {
    return this[JOB].controller.signal;
  },
};

function contextOf(job: Job, stopping: AbortSignal): HandlerContext {
  return Object.defineProperty<object>({ stopping, [JOB]: job }, "signal", SIGNAL) as HandlerContext;
}

/** The least time between the partial results of a push, so that very quick messages share one. */
const REPORT_EVERY_MS = 1;

type Progress = (slot: number, consumed: number) => void;
type Answer = (slot: number, consumed: number, failure: Failure | undefined) => void;

export class Runner {
  readonly #handler: Handler;
  readonly #starts: Starts;
  readonly #log: Log;
  readonly #label: string;
  readonly #tasks: TaskLink | undefined;
  readonly #stopping = new AbortController();
  /** The async context in which the worker was started. */
  readonly #scope = new AsyncResource("hqueue.worker");
  /** The job that is running in each slot. */
  readonly #jobs = new Map<number, Job>();
  /** How far this thread's clock is ahead of the stream thread's. */
  #aheadMs = Infinity;

  constructor(handler: Handler, starts: Starts, log: Log, label: string, tasks: TaskLink | undefined) {
    this.#handler = handler;
    this.#starts = starts;
    this.#log = log;
    this.#label = label;
    this.#tasks = tasks;
    // Every running handler may listen to it.
    setMaxListeners(0, this.#stopping.signal);
  }

  /** The threads need not share a clock. The mail that has arrived fastest gives the best estimate of the difference. */
  compareClocks(sentAt: number): void {
    this.#aheadMs = Math.min(this.#aheadMs, now() - sentAt);
  }

  async run([slot, encoded, from, startBy]: Offer, progress: Progress, answer: Answer): Promise<void> {
    const push = decode(Buffer.from(encoded, "latin1"));
    const partition = push.number(F.PUSH_PARTITION_ID) ?? 0;
    const attempt = push.number(F.PUSH_ATTEMPT) ?? 1;
    const mayHaveRun = !push.has(F.PUSH_MAY_HAVE_RUN) || push.bool(F.PUSH_MAY_HAVE_RUN);
    const isLastAttempt = push.bool(F.PUSH_LAST_ATTEMPT);
    const hasEpoch = push.has(F.PUSH_EPOCH);
    const messages = push.structs(F.PUSH_MESSAGES);
    const stopping = this.#stopping.signal;
    const handler = this.#handler;
    let consumed = from;
    const finish = (failure?: Failure) => {
      this.#jobs.delete(slot);
      answer(slot, consumed, failure);
    };
    // This returns whether the push has ended. It answers without a further await, so that no other handler can block the event loop first.
    const runMessage = async (message: Message): Promise<boolean> => {
      const job = new Job();
      this.#jobs.set(slot, job);
      let failure: Failure | undefined;
      try {
        await handler(message, contextOf(job, stopping));
        consumed += 1;
        if (consumed < messages.length) return false;
      } catch (thrown) {
        failure = failureOf(thrown);
        if (!job.controller.signal.aborted) this.#logFailure(message, failure, isLastAttempt);
      }
      finish(failure);
      return true;
    };
    let reportedAt: number | undefined;
    for (const each of messages.slice(from)) {
      const time = now();
      // The time is checked here, because this thread may wake from a freeze before the stream thread does.
      if (stopping.aborted || time - this.#aheadMs > startBy || !this.#starts.claim(slot, consumed)) break;
      reportedAt ??= time;
      if (hasEpoch && time - reportedAt >= REPORT_EVERY_MS) {
        reportedAt = time;
        progress(slot, consumed);
      }
      const message = new ReceivedMessage(each, partition, attemptAt(attempt, consumed), mayHaveRun, isLastAttempt);
      if (await this.#newScope().runInAsyncScope(runMessage, undefined, message)) return;
    }
    finish();
  }

  /** Copies the worker's async context, so that a store which a handler sets with `enterWith` does not reach the next message. */
  #newScope(): AsyncResource {
    return this.#scope.runInAsyncScope(() => new AsyncResource("hqueue.job"));
  }

  #logFailure(message: Message, { kind, trace = "" }: Failure, isLastAttempt: boolean): void {
    if ((kind === REJECTED && this.#tasks) || (kind === FAILED && isLastAttempt)) {
      this.logFinal(message, trace);
    } else if (kind === FAILED) {
      const { partition, id, jobId } = message;
      this.#log.write("warn", `${this.#label}: the handler failed on partition ${partition}, id ${id}: job ${jobId}: ${trace}`);
    }
  }

  /** Logs an error, because error trackers and alerts ignore warnings. */
  logFinal({ topic, partition, id, jobId }: FailedJob, why: string): void {
    const log = this.#tasks?.log ?? this.#log;
    log.write("error", `${this.#label}: task ${topic} failed on its last attempt, partition ${partition}, id ${id}: job ${jobId}: ${why}`);
  }

  abandon(slot: number, why: string): void {
    this.#jobs.get(slot)?.controller.abort(new DOMException(why, "AbortError"));
  }

  /** Starts no further message. */
  drain(): void {
    this.#stopping.abort(new DOMException("the worker is stopping", "AbortError"));
  }

  abandonAll(): void {
    for (const slot of this.#jobs.keys()) this.abandon(slot, "the worker has stopped");
  }
}
