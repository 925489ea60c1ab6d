// Takes the place of the broker in an application's unit tests.

import { checkText } from "../check";
import { HQueueError } from "../errors";
import { storedJobId } from "../job-id";
import type { JobStatus } from "../job-status";
import type { Data } from "../message";
import type { Receipt } from "../put";
import { comparedHeaders } from "./headers";
import type { JobCounts, JobPage, Managing, TaskCallOptions } from "./manager";
import { OUTBOX_RECEIPT } from "./outbox";
import { type Outgoing, slotOf } from "./outgoing";
import type { EnqueueOptions } from "./task";

/** The enqueues and cancels that `Tasks.record` has collected. */
export interface Recording {
  /**
   * Every enqueue in order, even if it equals an earlier unique one, or was replaced or cancelled later. It has the options that were given,
   * and `unique` if that is its task's default. `args` has been through JSON.
   */
  readonly enqueued: readonly Readonly<{ task: string; args: unknown } & EnqueueOptions>[];
  /** Every cancel, in order. */
  readonly cancelled: readonly Readonly<{ name: string; key?: Data | undefined }>[];
  /** The id of every `cancelJob`, in order. */
  readonly cancelledJobs: readonly string[];
  /** Sends jobs to the broker again. */
  stop(): void;
}

export class Recorder implements Managing {
  readonly enqueued: Recording["enqueued"][number][] = [];
  readonly cancelled: Recording["cancelled"][number][] = [];
  readonly cancelledJobs: string[] = [];
  /** By the id of each recorded job. */
  readonly #isCancelled = new Map<string, boolean>();
  /** The handles of those that are the next run of a schedule. */
  readonly #schedules = new Set<string>();
  /** The handle for each key and name. */
  readonly #pending = new Map<string, string>();
  /** The first job for each key and idempotency key. As in a broker, delayed jobs are kept apart. */
  readonly #originals = new Map<string, { content: string; receipt: Receipt }>();

  /** Gives the job its outcome. */
  put(job: Outgoing): void {
    const { task, value, key, way, options } = job;
    const slot = options.idempotencyKey && slotOf(`${way} ${Buffer.from(options.idempotencyKey).toString("hex")}`, key);
    const original = slot ? this.#originals.get(slot) : undefined;
    if (original && original.content !== contentOf(job)) {
      job.error = new HQueueError("INVALID", "the idempotency key was already used for different content");
      return;
    }
    this.enqueued.push({ task, args: JSON.parse(value), ...options });
    job.receipt = original ? { ...original.receipt, duplicate: true } : this.#receiptFor(options);
    if (slot && !original) this.#originals.set(slot, { content: contentOf(job), receipt: job.receipt });
    const { jobId } = job.receipt;
    if (!jobId || job.receipt.duplicate) return;
    this.#isCancelled.set(jobId, false);
    if ((options.cron ?? options.everyMs) !== undefined) this.#schedules.add(jobId);
  }

  #receiptFor(options: EnqueueOptions): Receipt {
    if (options.transaction) return OUTBOX_RECEIPT;
    const receipt = { partition: 0, duplicate: false, replaced: false };
    const handle = `recorded-${this.enqueued.length}`;
    if (options.name === undefined) {
      if (options.delayMs || options.deliverAt) return { ...receipt, handle, jobId: handle };
      const id = `${this.enqueued.length}:0`;
      return { ...receipt, id, jobId: storedJobId(receipt.partition, id) };
    }
    const slot = slotOf(options.name, options.key);
    const pending = this.#pending.get(slot);
    if (pending && options.ifPending === "keep") return { ...receipt, handle: pending, jobId: pending, duplicate: true };
    this.#pending.set(slot, handle);
    return { ...receipt, handle, jobId: handle, replaced: pending !== undefined };
  }

  async cancel(name: string, key: Data | undefined): Promise<boolean> {
    const slot = slotOf(checkText("name", name), key);
    this.cancelled.push(key === undefined ? { name } : { name, key });
    return this.#pending.delete(slot);
  }

  async cancelJob(jobId: string): Promise<boolean> {
    if (this.#schedules.has(jobId) && [...this.#pending.values()].includes(jobId)) {
      throw new HQueueError("WRONG_STATE", `job ${jobId} is the next run of a schedule: cancel the schedule by its name`);
    }
    this.cancelledJobs.push(jobId);
    if (!this.#isCancelled.has(jobId)) return false;
    this.#isCancelled.set(jobId, true);
    for (const [slot, handle] of this.#pending) {
      if (handle === jobId) this.#pending.delete(slot);
    }
    return true;
  }

  async status(jobId: string): Promise<JobStatus> {
    if (this.#isCancelled.get(jobId)) return { state: "skipped", reason: "cancelled", attempts: 0 };
    return { state: "unknown", reason: "recording", attempts: 0 };
  }

  // A recorded job enters no queue, so there is nothing to wait for, retry, count, list or pause.

  wait(jobId: string): Promise<JobStatus> {
    return this.status(jobId);
  }

  async retryJob(): Promise<boolean> {
    return false;
  }

  async counts({ task }: TaskCallOptions): Promise<JobCounts> {
    return { scheduled: task === undefined ? 0 : undefined, queued: 0, running: 0, retrying: 0, dead: 0, isPaused: false };
  }

  async page(): Promise<JobPage> {
    return { jobs: [] };
  }

  async setPaused(): Promise<void> {}
}

/** What a repeat must have in common with the original. */
function contentOf({ task, value, due, headers }: Outgoing): string {
  const { delayMs = 0, deliverAtMs = 0 } = due;
  const compared = comparedHeaders(headers).map(([name, each]) => [name, Buffer.from(each).toString("hex")]);
  return JSON.stringify([task, value, delayMs, deliverAtMs, compared]);
}
