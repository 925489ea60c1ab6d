// Sends ordinary jobs in a producer's numbered batches, which concurrent enqueues share.

import { noAnswer } from "../net/link";
import type { Layout } from "../producer/layout";
import type { Batch, Item } from "../producer/partition";
import { Sender } from "../producer/sender";
import type { Receipt } from "../put";
import type { Session } from "../session";
import { afterTimeout, now } from "../time";
import type { Outgoing } from "./outgoing";

class JobItem implements Item {
  readonly encoded: Buffer;
  readonly key: Uint8Array | undefined;
  readonly partition = undefined;
  deadline: number;
  batch: Batch<Item> | undefined;
  readonly #job: Outgoing;
  /** Cleared by the first outcome. */
  #onSettled: (() => void) | undefined;

  constructor(job: Outgoing, deadline: number, onSettled: () => void) {
    this.encoded = job.message;
    this.key = job.isMovable ? undefined : Buffer.from(job.key);
    this.deadline = deadline;
    this.#job = job;
    this.#onSettled = onSettled;
  }

  resolve(receipt: Receipt): void {
    if (!this.#onSettled) return;
    this.#job.receipt = receipt;
    this.#onSettled();
    this.#onSettled = undefined;
  }

  fail(error: unknown, maybeStored: boolean): void {
    if (!this.#onSettled) return;
    this.#job.error = error;
    this.#job.maybeStored = maybeStored;
    this.#onSettled();
    this.#onSettled = undefined;
  }
}

export class Numbered {
  readonly #sender: Sender<JobItem>;

  constructor(session: Session, layout: Layout) {
    this.#sender = new Sender({
      layout,
      first: session.jobs,
      retries: session.jobs,
      timeoutMs: Infinity,
      sendsJobs: true,
      settle: (items, error) => {
        if (error) for (const item of items) item.fail(error, error.maybeStored);
      },
    });
  }

  /** Gives each job its outcome, and never rejects. */
  store(jobs: readonly Outgoing[], timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    const sender = this.#sender;
    const deadline = now() + timeoutMs;
    return new Promise((resolve) => {
      let unsettled = jobs.length;
      const onSettled = () => {
        unsettled -= 1;
        if (unsettled > 0) return;
        cancelTimeout();
        signal?.removeEventListener("abort", abort);
        resolve();
      };
      const items = jobs.map((job) => new JobItem(job, deadline, onSettled));
      const giveUp = (error: unknown) => {
        for (const item of items) item.fail(error, sender.withdraw(item));
      };
      const abort = () => giveUp(signal?.reason);
      const cancelTimeout = afterTimeout(timeoutMs, () => giveUp(sender.errorSince(deadline - timeoutMs) ?? noAnswer()));
      signal?.addEventListener("abort", abort, { once: true });
      for (const item of items) sender.add(item);
    });
  }
}
