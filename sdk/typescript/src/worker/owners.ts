// Keeps a worker attached to every owner of its partitions.

import { asHQueueError, type HQueueError, isRefusal, isTransient } from "../errors";
import type { Brokers } from "../net/brokers";
import { backoffMs, now, sleep } from "../time";
import { type Attacher, type Attachment, Unverified } from "./attacher";
import { Stream } from "./stream";

const ATTACH_MS = 5000;
/** The pause before an address that led elsewhere is tried again. */
const UNVERIFIED_MS = 3000;
/** An owner waits only 3 s for a worker to report its jobs. */
const REPORTING_PAUSE_MS = 250;

export interface OwnerEvents {
  wantsStreams(): boolean;
  hasJobsToReport(): boolean;
  opened(stream: Stream, attachment: Attachment): void;
  failed(address: string, error: HQueueError): void;
}

export class Owners {
  readonly streams = new Set<Stream>();
  readonly #brokers: Brokers;
  readonly #attacher: Attacher;
  readonly #events: OwnerEvents;
  /** The broker that each configured address has led to. Behind a port mapping, that may be the only way to reach it. */
  readonly #ledTo = new Map<string, string>();
  readonly #pausedUntil = new Map<string, number>();
  readonly #joining = new Set<string>();
  #isSearching = false;
  #lastOwners: string[] = [];
  #lastFailed = "";

  constructor(brokers: Brokers, attacher: Attacher, events: OwnerEvents) {
    this.#brokers = brokers;
    this.#attacher = attacher;
    this.#events = events;
  }

  get isAttachedToAll(): boolean {
    return this.streams.size > 0 && this.#missing().length === 0;
  }

  /** Attaches to a configured broker, or throws. */
  async start(): Promise<void> {
    const addresses = this.#brokers.inOrder();
    for (const address of addresses) {
      const isLast = address === addresses.at(-1);
      try {
        // Creating a subscriber can take long, which is worth waiting for if there is no other broker to try.
        return await this.#attach(address, isLast ? Math.max(ATTACH_MS, this.#brokers.settings.timeoutMs) : ATTACH_MS);
      } catch (error) {
        if (isLast || !isTransient(error)) throw error;
      }
    }
  }

  /** Makes one attempt at a broker that has accepted another slot group, and throws if it refuses. `follow` retries other failures. */
  async startAt(address: string): Promise<void> {
    this.#isSearching = true;
    this.#lastOwners = [address];
    try {
      await this.#attach(address, ATTACH_MS).finally(() => (this.#isSearching = false));
    } catch (thrown) {
      const error = asHQueueError(thrown);
      if (isRefusal(error)) throw error;
      this.#events.failed(address, error);
    }
  }

  remove(stream: Stream): void {
    this.streams.delete(stream);
    this.#lastOwners = stream.owners;
    this.#lastFailed = stream.connection.address;
  }

  /** Starts to look for the streams that are missing. */
  follow(): void {
    if (this.streams.size === 0 && !this.#isSearching) void this.#search();
    for (const owner of this.#toJoin()) {
      if (!this.#joining.has(owner)) void this.#join(owner);
    }
  }

  #missing(): string[] {
    const streams = [...this.streams];
    const owners = new Set(streams.flatMap((stream) => stream.owners));
    return [...owners].filter((owner) => owner !== "" && !streams.some((stream) => stream.broker === owner));
  }

  /** An address may lead to another broker than the one that advertises it. Attaching there again would replace that stream. */
  #toJoin(): string[] {
    return this.#missing().filter((owner) => ![...this.streams].some((stream) => stream.connection.address === owner));
  }

  /** Tries the configured brokers and the last known owners in turn, until any stream is open. */
  async #search(): Promise<void> {
    this.#isSearching = true;
    for (let failures = 1; ; failures += 1) {
      await this.#pause(failures);
      if (this.streams.size > 0 || !this.#events.wantsStreams()) break;
      const learned = this.#lastOwners.filter((owner) => owner !== "" && !this.#isPaused(owner));
      const candidates = [...new Set([...this.#brokers.settings.addresses, ...learned])];
      await this.#tryAttach(candidates[(candidates.indexOf(this.#lastFailed) + 1) % candidates.length] ?? "");
      if (this.streams.size > 0) break;
    }
    this.#isSearching = false;
  }

  async #join(owner: string): Promise<void> {
    const isWanted = () => this.#events.wantsStreams() && this.#toJoin().includes(owner);
    this.#joining.add(owner);
    for (let failures = 1; isWanted(); failures += 1) {
      const known = [...this.#ledTo].filter(([, broker]) => broker === owner).map(([address]) => address);
      for (const address of new Set([...known, owner])) {
        if (isWanted() && !this.#isPaused(address)) await this.#tryAttach(address);
      }
      await this.#pause(failures);
    }
    this.#joining.delete(owner);
  }

  #pause(failures: number): Promise<void> {
    return sleep(Math.min(backoffMs(failures), this.#events.hasJobsToReport() ? REPORTING_PAUSE_MS : Infinity));
  }

  #isPaused(address: string): boolean {
    for (const [each, until] of this.#pausedUntil) if (until <= now()) this.#pausedUntil.delete(each);
    return this.#pausedUntil.has(address);
  }

  async #tryAttach(address: string): Promise<void> {
    try {
      await this.#attach(address, ATTACH_MS);
    } catch (error) {
      this.#lastFailed = address;
      if (error instanceof Unverified) this.#pausedUntil.set(address, now() + UNVERIFIED_MS);
      this.#events.failed(address, asHQueueError(error));
    }
  }

  async #attach(address: string, timeoutMs: number): Promise<void> {
    const attachment = await this.#attacher.attach(address, timeoutMs);
    const stream = new Stream(attachment);
    if (this.#brokers.settings.addresses.includes(address)) this.#ledTo.set(address, stream.broker);
    this.streams.add(stream);
    this.#events.opened(stream, attachment);
  }
}
