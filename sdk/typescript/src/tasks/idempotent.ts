// Sends jobs that have an idempotency key, which is invented for a delayed job. They share a call, with a request for each.

import { asHQueueError, hasCode, HQueueError, isTransient } from "../errors";
import * as F from "../fields";
import type { Data } from "../message";
import type { CallLimits } from "../net/connection";
import { type Link, noAnswer } from "../net/link";
import { retry } from "../net/retries";
import type { Layout } from "../producer/layout";
import { decodeOutcome, decodeReceipt } from "../put";
import { now, within } from "../time";
import { RESULT } from "../wire/framing";
import type { Struct } from "../wire/reader";
import { Writer } from "../wire/writer";
import type { Outgoing } from "./outgoing";
import { randomId } from "./random";

interface Request {
  readonly job: Outgoing;
  readonly idempotencyKey: Data;
  /** Absent if the broker chooses it by the key. */
  partition?: number;
}

export class IdempotentCall {
  readonly #link: Link;
  readonly #layout: Layout;
  readonly #isBulk: boolean;
  /** Whether the layout has to be read first in any case, because that declares the queue. */
  readonly #needsLayout: boolean;
  /** Those that are not known to be stored. */
  #requests: Request[];
  #isInFlight = false;
  #mayRecount = true;

  /** A refusal stops a bulk call. Otherwise the jobs have different callers, so it fails only its own job. */
  constructor(link: Link, layout: Layout, jobs: readonly Outgoing[], isBulk: boolean, needsLayout: boolean) {
    this.#link = link;
    this.#layout = layout;
    this.#isBulk = isBulk;
    this.#needsLayout = needsLayout;
    this.#requests = jobs.map((job) => ({ job, idempotencyKey: job.options.idempotencyKey ?? randomId() }));
  }

  /** Gives each job its outcome, and never rejects. */
  async store(timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    try {
      await retry(timeoutMs, Infinity, signal, (deadline, limits) => this.#attempt(deadline, limits));
    } catch (error) {
      for (const { job } of this.#requests.splice(0)) {
        if (signal?.aborted || !job.error) job.error = error;
        job.maybeStored ||= this.#isInFlight;
      }
    }
  }

  /** Throws the error that decides whether to try again. */
  async #attempt(deadline: number, limits: CallLimits): Promise<void> {
    if (!this.#layout.isFresh && (this.#needsLayout || this.#requests.some(canMove))) await this.#recount(deadline);
    let partition: number | undefined;
    for (const request of this.#requests.filter(canMove)) {
      partition ??= this.#layout.next();
      request.partition = partition;
    }
    const args = new Writer()
      .data(F.PUBLISH_MANY_ARGS_QUEUE_NAME, this.#layout.queue)
      .each(F.PUBLISH_MANY_ARGS_REQUESTS, this.#requests, writeRequest)
      .finish();
    const sentAt = now();
    const replied = this.#link.once(deadline, (connection) => {
      this.#isInFlight = true;
      return connection.call("publishMany", args, deadline, limits);
    });
    const reply = await replied.catch(asHQueueError);
    this.#isInFlight = false;
    this.#noteOutcomes(reply, sentAt);
    if (this.#requests.length === 0) return;
    const errors = this.#requests.map(({ job }) => job.error);
    const error = errors.find((each) => !isTransient(each)) ?? errors[0];
    if (this.#mayRecount && hasCode(error, "NOT_FOUND", "INVALID")) {
      // The queue may be missing, or may have been created again with fewer partitions.
      this.#mayRecount = false;
      await this.#recount(deadline);
    } else if (this.#isBulk || isTransient(error) || !errors.some(isTransient)) {
      throw error;
    } else {
      this.#requests = this.#requests.filter(({ job }) => isTransient(job.error));
    }
    return this.#attempt(deadline, limits);
  }

  async #recount(deadline: number): Promise<void> {
    for (const { job } of this.#requests) job.error = undefined;
    // The lookup may belong to a call that has more time.
    const error = await within(this.#layout.refresh(deadline), deadline - now(), noAnswer);
    if (!error) return;
    this.#mayRecount = true;
    throw error;
  }

  #noteOutcomes(reply: Struct | HQueueError, sentAt: number): void {
    const outcomes = reply instanceof HQueueError ? [] : reply.structs(RESULT);
    for (const [index, { job, partition }] of this.#requests.entries()) {
      const outcome = reply instanceof HQueueError ? reply : decodeOutcome(outcomes[index]);
      if (outcome instanceof HQueueError) {
        job.error = outcome;
        job.maybeStored ||= outcome.maybeStored;
        if (partition !== undefined && isTransient(outcome)) this.#layout.noteFailed(partition);
      } else {
        job.maybeStored = true;
        job.receipt = decodeReceipt(outcome);
        if (partition !== undefined) this.#layout.noteStored(outcome, sentAt);
      }
    }
    this.#requests = this.#requests.filter(({ job }) => !job.receipt);
  }
}

function canMove({ job }: Request): boolean {
  return job.isMovable && !job.maybeStored;
}

function writeRequest(writer: Writer, { job, idempotencyKey, partition }: Request): void {
  job
    .writeRequest(writer)
    .i16(F.PUBLISH_REQUEST_PARTITION_ID, partition)
    .data(F.PUBLISH_REQUEST_IDEMPOTENCY_KEY, idempotencyKey)
    .bool(F.PUBLISH_REQUEST_ORDERED_BY_KEY, true);
}
