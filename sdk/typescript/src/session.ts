// What a client's queues, producers and workers share.

import { HQueueError } from "./errors";
import type { Log } from "./log";
import { Brokers, type Settings } from "./net/brokers";
import { Link } from "./net/link";

interface Closable {
  close(): Promise<void>;
}

export class Session {
  readonly brokers: Brokers;
  readonly log: Log;
  readonly puts: Link;
  /** Replies arrive in order, so other calls, which may be slow, stay off the connection of the puts. */
  readonly queries: Link;
  readonly scans = new Set<Link>();
  readonly workers = new Set<Closable>();
  readonly producers = new Set<Closable>();
  #closing: Promise<void> | undefined;
  #isClosed = false;

  constructor(settings: Settings, log: Log) {
    this.brokers = new Brokers(settings);
    this.log = log;
    this.puts = new Link(this.brokers);
    this.queries = new Link(this.brokers);
  }

  /** Handlers may still send while the workers drain. */
  checkOpen(): void {
    if (this.#isClosed) throw new HQueueError("CLOSED", "the client is closed");
  }

  checkNotClosing(): void {
    if (this.#closing) throw new HQueueError("CLOSED", "the client is closed");
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    const drained = await Promise.allSettled([...this.workers].map((worker) => worker.close()));
    this.#isClosed = true;
    const flushed = await Promise.allSettled([...this.producers].map((producer) => producer.close()));
    for (const link of [this.puts, this.queries, ...this.scans]) link.close();
    const failure = [...drained, ...flushed].find((outcome) => outcome.status === "rejected");
    if (failure) throw failure.reason;
  }
}
