// Stores and cancels named jobs. Several jobs can share their first try. One that it has not stored continues alone.

import { DEFAULT_TIMEOUT_MS } from "../client";
import { hasCode, HQueueError } from "../errors";
import * as F from "../fields";
import type { Data } from "../message";
import { type CallLimits, patienceMs } from "../net/connection";
import { type CallOptions, type Link, noAnswer } from "../net/link";
import { retry } from "../net/retries";
import { checkSize, decodeOutcome, decodeReceipt, encodeCancel, encodeNamed } from "../put";
import type { Session } from "../session";
import { abortable, MAX_BACKOFF_MS, now, soon, within } from "../time";
import { RESULT, resultOf } from "../wire/framing";
import type { Struct } from "../wire/reader";
import { Writer } from "../wire/writer";
import { Group } from "./group";
import { NameOrder, type Turn } from "./names";
import { keyOf, type NamedJob, notSent, slotOf } from "./outgoing";

type WithQueue = (options: CallOptions, call: () => Promise<Struct>) => Promise<Struct>;

/** One enqueue, or one chunk of a bulk call. */
interface Caller {
  readonly startedAt: number;
  readonly signal: AbortSignal | undefined;
  readonly turn: Turn;
}

export class Named {
  readonly #session: Session;
  readonly #queue: string;
  readonly #withQueue: WithQueue;
  readonly #order = new NameOrder();
  /** The enqueues of this turn of the event loop. */
  #open: { group: Group<NamedJob>; tried: Promise<void> } | undefined;

  constructor(session: Session, queue: string, withQueue: WithQueue) {
    this.#session = session;
    this.#queue = queue;
    this.#withQueue = withQueue;
  }

  /** Gives each job its outcome, and never rejects. The jobs must have different slots. */
  store(jobs: readonly NamedJob[], timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    const startedAt = now();
    const slots = jobs.map((job) => job.naming.slot);
    const lone = jobs.length === 1 ? jobs[0] : undefined;
    // A shared call waits for the slowest of its partitions, so a job joins those of other callers only if it can leave them again.
    if (lone && (this.#order.isBusy(lone.naming.slot) || !canLeave(lone, timeoutMs))) {
      return this.#order.add("enqueue", slots, (turn) => this.#storeAlone(lone, timeoutMs, { startedAt, signal, turn }));
    }
    return this.#order.add("shared", slots, async (turn) => {
      const caller = { startedAt, signal, turn };
      await (lone ? this.#join(lone, timeoutMs, caller) : this.#tryTogether(jobs, startedAt + timeoutMs, caller));
      await this.#storeRest(jobs, timeoutMs, caller);
    });
  }

  async cancel(name: string, key: Data | undefined, timeoutMs: number, signal: AbortSignal | undefined): Promise<boolean> {
    const args = encodeCancel(this.#queue, name, keyOf(key, name));
    try {
      // A broker runs one cancel of a connection at a time, and reads no further call while another waits.
      const reply = await this.#order.add("cancel", [slotOf(name, key)], (turn) => {
        return retry(timeoutMs, Infinity, signal, callInTurn(turn, this.#session.puts, "cancelNamed", args));
      });
      return reply.bool(RESULT);
    } catch (error) {
      if (hasCode(error, "NOT_FOUND")) return false;
      throw error;
    }
  }

  #join(job: NamedJob, timeoutMs: number, caller: Caller): Promise<void> {
    if (this.#open?.group.offer(job, timeoutMs, caller.signal)) return this.#open.tried;
    const group = new Group(job, timeoutMs, caller.signal);
    const tried = new Promise<void>((resolve) => soon(resolve)).then(async () => {
      this.#open = undefined;
      if (group.jobs.length > 1) await this.#tryTogether(group.jobs, group.deadline, caller);
    });
    this.#open = { group, tried };
    return tried;
  }

  async #tryTogether(jobs: readonly NamedJob[], deadline: number, caller: Caller): Promise<void> {
    const { signal } = caller;
    if (signal?.aborted) return;
    const timeoutMs = deadline - now();
    const limits = { signal, patienceMs: jobs.every((job) => canLeave(job, timeoutMs)) ? patienceMs(0) : Infinity };
    try {
      const attempt = this.#attempt("publishNamedMany", encodeMany(this.#queue, jobs), caller);
      const outcomes = (await abortable(attempt(deadline, limits), signal)).structs(RESULT);
      for (const [index, job] of jobs.entries()) {
        const outcome = decodeOutcome(outcomes[index]);
        if (outcome instanceof HQueueError) fail(job, outcome);
        else job.receipt = decodeReceipt(outcome);
      }
    } catch (error) {
      if (!hasCode(error, "TOO_LARGE")) for (const job of jobs) fail(job, error);
    }
  }

  /** Stores jobs one by one until one fails. Each success renews the time, because a whole chunk can take long in this way. */
  async #storeRest(jobs: readonly NamedJob[], timeoutMs: number, caller: Caller): Promise<void> {
    let remainingMs = caller.startedAt + timeoutMs - now();
    let stopped: HQueueError | undefined;
    for (const job of jobs) {
      if (job.receipt) continue;
      if (stopped) job.error ??= stopped;
      else await this.#storeAlone(job, remainingMs, caller);
      if (!job.receipt) stopped ??= notSent();
      remainingMs = timeoutMs;
    }
  }

  async #storeAlone(job: NamedJob, timeoutMs: number, caller: Caller): Promise<void> {
    const repeatableMs = repeatableForMs(job, job.maybeStored ? now() - caller.startedAt : 0);
    const remainingMs = job.maybeStored ? Math.min(timeoutMs, repeatableMs) : timeoutMs;
    if (job.error && remainingMs <= 0) return;
    try {
      const request = job.writeRequest(new Writer()).finish();
      const attempt = this.#attempt("publishNamed", encodeNamed(this.#queue, request, job.naming.encoded), caller);
      job.receipt = decodeReceipt(resultOf(await retry(remainingMs, repeatableMs, caller.signal, attempt)));
    } catch (error) {
      fail(job, error);
    }
  }

  /** Returns a function that makes one try, and creates the queue if it is missing. */
  #attempt(method: string, args: Buffer, { signal, turn }: Caller) {
    const call = callInTurn(turn, this.#session.jobs, method, args);
    return (deadline: number, limits: CallLimits): Promise<Struct> => {
      return this.#withQueue({ signal, timeoutMs: Math.max(deadline - now(), 0) }, () => call(deadline, limits));
    };
  }
}

function fail(job: NamedJob, error: unknown): void {
  job.error = error;
  job.maybeStored ||= !(error instanceof HQueueError) || error.maybeStored;
}

function encodeMany(queue: string, jobs: readonly NamedJob[]): Buffer {
  const namings = jobs.map((job) => job.naming.encoded);
  const args = new Writer()
    .data(F.PUBLISH_NAMED_MANY_ARGS_QUEUE_NAME, queue)
    .each(F.PUBLISH_NAMED_MANY_ARGS_REQUESTS, jobs, (writer, job) => job.writeRequest(writer))
    .structs(F.PUBLISH_NAMED_MANY_ARGS_NAMINGS, namings);
  return checkSize(args.finish());
}

/** Returns a function that makes one try. */
function callInTurn(turn: Turn, link: Link, method: string, args: Buffer) {
  return async (deadline: number, limits: CallLimits): Promise<Struct> => {
    if (turn) await within(turn, deadline - now(), noAnswer);
    return link.once(deadline, (connection) => connection.call(method, args, deadline, limits));
  };
}

/** Whether there is time to repeat the job after a call that has stayed silent. */
function canLeave(job: NamedJob, timeoutMs: number): boolean {
  return patienceMs(0) + MAX_BACKOFF_MS < Math.min(timeoutMs, repeatableForMs(job, 0));
}

/** For how long a repeat adds no second job, if the first try was `elapsedMs` ago. The job's release frees its name. */
function repeatableForMs({ options, due }: NamedJob, elapsedMs: number): number {
  if ((options.cron ?? options.everyMs) !== undefined) return Infinity;
  // A try can reach the broker late, and the clocks can differ. One call timeout is the margin for both.
  return (due.deliverAtMs ? due.deliverAtMs - Date.now() : (due.delayMs ?? 0) - elapsedMs) - DEFAULT_TIMEOUT_MS;
}
