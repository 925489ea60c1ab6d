// What a client's queues, producers and workers share.

import { setMaxListeners } from "node:events";
import { HQueueError } from "./errors";
import type { Log } from "./log";
import { Brokers, type Settings } from "./net/brokers";
import { type CallOptions, Link } from "./net/link";
import { WaitLinks } from "./net/wait-links";
import { Pending } from "./pending";
import { abortable, afterTimeout } from "./time";

interface OpenWorker {
  close(): Promise<void>;
  /** Ends the drain as if it had timed out. */
  giveUp(): void;
}

interface OpenProducer {
  close(options: CallOptions): Promise<void>;
  /** Keeps the next flush from reporting failures that the application has had from their own promises. */
  forgetSeen(): void;
}

export class Session {
  readonly brokers: Brokers;
  readonly log: Log;
  readonly puts: Link;
  /** Replies arrive in order, so other calls, which may be slow, stay off the connection of the puts. */
  readonly queries: Link;
  /** For enqueues. They come from unrelated callers, so none may wait for the reply to another. */
  readonly jobs: Link;
  readonly waits: WaitLinks;
  readonly enqueues = new Pending();
  readonly scans = new Set<Link>();
  readonly workers = new Set<OpenWorker>();
  readonly producers = new Set<OpenProducer>();
  /** Aborted when a caller of `close` will wait no longer. */
  readonly #patience = new AbortController();
  #closing: Promise<void> | undefined;
  #isClosed = false;

  constructor(settings: Settings, log: Log) {
    this.brokers = new Brokers(settings);
    this.log = log;
    this.puts = new Link(this.brokers);
    this.jobs = new Link(this.brokers, { reorders: true });
    this.queries = new Link(this.brokers);
    this.waits = new WaitLinks(this.brokers);
  }

  /** Handlers may still send while the workers drain. */
  checkOpen(): void {
    if (this.#isClosed) throw new HQueueError("CLOSED", "the client is closed");
  }

  checkNotClosing(): void {
    if (this.#closing) throw new HQueueError("CLOSED", "the client is closed");
  }

  /** A later call can still cut the wait short. */
  async close({ signal, timeoutMs }: CallOptions): Promise<void> {
    this.#closing ??= this.#close(timeoutMs ?? this.brokers.settings.timeoutMs);
    const abort = () => this.#giveUp(signal?.reason);
    const expire = () => this.#giveUp(new HQueueError("TIMEOUT", "the client did not close in time", { retryable: true }));
    const cancelTimeout = timeoutMs === undefined ? undefined : afterTimeout(timeoutMs, expire);
    if (signal?.aborted) abort();
    signal?.addEventListener("abort", abort, { once: true });
    try {
      await this.#closing;
    } finally {
      cancelTimeout?.();
      signal?.removeEventListener("abort", abort);
    }
  }

  #giveUp(reason: unknown): void {
    this.#patience.abort(reason);
    for (const worker of this.workers) worker.giveUp();
  }

  async #close(timeoutMs: number): Promise<void> {
    const { signal } = this.#patience;
    // Every producer listens to it.
    setMaxListeners(0, signal);
    const drained = await Promise.allSettled([...this.workers].map((worker) => worker.close()));
    this.#isClosed = true;
    for (const producer of this.producers) producer.forgetSeen();
    const flushed = await Promise.allSettled([...this.producers].map((producer) => producer.close({ signal, timeoutMs })));
    // An enqueue reports its own failure.
    await Promise.allSettled([abortable(this.enqueues.settled(), signal)]);
    for (const link of [this.puts, this.jobs, this.queries, ...this.scans]) link.close();
    this.waits.destroy();
    const failure = [...drained, ...flushed].find((outcome) => outcome.status === "rejected");
    if (failure) throw signal.aborted ? signal.reason : failure.reason;
  }
}
