// Places a producer's messages in partitions, and sends their batches through a configured broker until each is stored or has failed.

import { randomBytes } from "node:crypto";
import { asHQueueError, hasCode, HQueueError, isTransient, withMaybeStored } from "../errors";
import * as F from "../fields";
import { decodeId } from "../id";
import { storedJobId } from "../job-id";
import { type Connection, patienceMs } from "../net/connection";
import type { Link } from "../net/link";
import { decodeOutcome, encodeMany } from "../put";
import { backoffMs, type Cancel, now, soon, startTimer } from "../time";
import { RESULT } from "../wire/framing";
import type { Struct } from "../wire/reader";
import { Writer } from "../wire/writer";
import type { Layout } from "./layout";
import { type Batch, type Item, itemsToSend, Partition, partitionOf, WITHDRAWN } from "./partition";

/** Together with one more batch, a call stays below the limit of a request. */
const CALL_BYTES = 4 << 20;
/** A healthy broker needs time to sync a batch, even if there is no time left to retry it. */
const MIN_CALL_MS = 1000;
/** A healthy owner answers sooner, and a job without a key then still has time to go to another. */
const SLOW_MS = 500;

/** Partitions that have one call in flight together. What arrives meanwhile forms the next call. */
interface Channel<T extends Item> {
  readonly link: Link;
  readonly owner: string;
  readonly ready: Set<Partition<T>>;
  isBusy: boolean;
}

export interface SenderOptions<T> {
  layout: Layout;
  first: Link;
  /** A call waits for its slowest partition, so those that are failing have calls of their own, on this link. */
  retries: Link;
  /** Limits one call. */
  timeoutMs: number;
  /** Jobs come from unrelated callers and name no partition. So an invalid one fails alone, and a refused one can be placed again. */
  sendsJobs: boolean;
  /** Called once for each message that is not withdrawn: after it is resolved, or with the error that rejects it. */
  settle(items: T[], error?: HQueueError): void;
}

export class Sender<T extends Item> {
  readonly #layout: Layout;
  readonly #timeoutMs: number;
  readonly #sendsJobs: boolean;
  readonly #settle: SenderOptions<T>["settle"];
  readonly #producerId = randomBytes(16);
  readonly #first: Link;
  readonly #retries: Link;
  readonly #channels = new Map<string, Channel<T>>();
  readonly #partitions = new Map<number, Partition<T>>();
  readonly #pauses = new Set<Cancel>();
  #unplaced: T[] = [];
  /** Takes the messages without a key for as long as it waits for its call. */
  #collecting: Partition<T> | undefined;
  #lastRetried: { error: HQueueError; at: number } | undefined;
  #countFailures = 0;
  #isCounting = false;
  #isScheduled = false;
  #isClosed = false;

  constructor(options: SenderOptions<T>) {
    this.#layout = options.layout;
    this.#timeoutMs = options.timeoutMs;
    this.#sendsJobs = options.sendsJobs;
    this.#settle = options.settle;
    this.#first = options.first;
    this.#retries = options.retries;
  }

  add(item: T): void {
    this.#unplaced.push(item);
    this.#schedule();
  }

  /** Returns whether the message may be stored. If not, it never will be. */
  withdraw(item: T): boolean {
    item.deadline = WITHDRAWN;
    return item.batch !== undefined && (item.batch.maybeStored || item.batch.isInFlight);
  }

  /** The latest error that has led to a retry, unless that was before `time`. */
  errorSince(time: number): HQueueError | undefined {
    return this.#lastRetried && this.#lastRetried.at >= time ? this.#lastRetried.error : undefined;
  }

  /** Returns the messages that have no outcome yet. */
  close(): T[] {
    this.#isClosed = true;
    for (const cancel of this.#pauses) cancel();
    this.#first.destroy();
    this.#retries.destroy();
    return [...[...this.#partitions.values()].flatMap((partition) => partition.takeAll()), ...this.#unplaced.splice(0)];
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    soon(() => {
      this.#isScheduled = false;
      if (this.#isClosed) return;
      if (this.#unplaced.length > 0 && !this.#isCounting) {
        if (this.#layout.isFresh) this.#place();
        else void this.#recount();
      }
      for (const [name, channel] of this.#channels) {
        if (channel.isBusy) continue;
        if (channel.ready.size > 0) void this.#send(channel);
        else this.#channels.delete(name);
      }
    });
  }

  #pause(error: HQueueError, failures: number, resume: () => void): void {
    this.#lastRetried = { error, at: now() };
    const end = () => {
      this.#pauses.delete(cancel);
      resume();
      this.#schedule();
    };
    // An enqueue keeps the process alive with a timer of its own.
    const cancel = startTimer(backoffMs(failures), end, { ref: !this.#sendsJobs });
    this.#pauses.add(cancel);
  }

  async #recount(): Promise<void> {
    this.#isCounting = true;
    const error = await this.#layout.refresh(this.#callDeadline(this.#unplaced[0]?.deadline ?? 0));
    if (this.#isClosed) return;
    if (error && isTransient(error)) {
      const time = now();
      const expired = this.#unplaced.filter((item) => item.deadline <= time);
      this.#unplaced = this.#unplaced.filter((item) => item.deadline > time);
      this.#countFailures += 1;
      this.#pause(error, this.#countFailures, () => (this.#isCounting = false));
      return this.#settle(expired, error);
    }
    this.#isCounting = false;
    if (error) return this.#settle(this.#unplaced.splice(0), error);
    this.#countFailures = 0;
    this.#place();
    this.#schedule();
  }

  #place(): void {
    let unkeyed: Partition<T> | undefined;
    for (const item of this.#unplaced.splice(0)) {
      const number = item.partition ?? (item.key && partitionOf(item.key, this.#layout.count));
      const partition = number === undefined ? (unkeyed ??= this.#partitionForUnkeyed()) : this.#partition(number);
      partition.add(item);
      this.#offer(partition);
    }
  }

  #partition(number: number): Partition<T> {
    const partition = this.#partitions.get(number) ?? new Partition(number);
    this.#partitions.set(number, partition);
    return partition;
  }

  #partitionForUnkeyed(): Partition<T> {
    const collecting = this.#collecting;
    if (collecting?.isReady && collecting.failures === 0 && collecting.number < this.#layout.count) return collecting;
    const isBeingRetried = (number: number) => {
      const partition = this.#partitions.get(number);
      return partition !== undefined && partition.failures > 0 && !partition.isEmpty;
    };
    this.#collecting = this.#partition(this.#layout.next(isBeingRetried));
    return this.#collecting;
  }

  #offer(partition: Partition<T>): void {
    if (partition.isBusy || partition.isReady || partition.isEmpty) return;
    const isRetry = partition.failures > 0;
    // The replies for jobs arrive in any order, so a call per owner keeps one that is down from delaying the others.
    const owner = this.#sendsJobs ? this.#layout.ownerOf(partition.number) : "";
    const name = isRetry ? `retry ${owner}` : owner;
    const channel = this.#channels.get(name) ?? { link: isRetry ? this.#retries : this.#first, owner, ready: new Set(), isBusy: false };
    this.#channels.set(name, channel);
    channel.ready.add(partition);
    partition.isReady = true;
  }

  /** Takes back the jobs without a key that wait for an owner's next call. */
  #leaveSlow(owner: string): void {
    this.#layout.slowOwners.add(owner);
    this.#collecting = undefined;
    const owned = [...this.#partitions.values()].filter((partition) => this.#layout.ownerOf(partition.number) === owner);
    this.#unplaced = [...owned.flatMap((partition) => partition.takeWaiting((item) => !item.key)), ...this.#unplaced];
    this.#schedule();
  }

  async #send(channel: Channel<T>): Promise<void> {
    const partitions: Partition<T>[] = [];
    let bytes = 0;
    let latest = 0;
    for (const partition of channel.ready) {
      const batch = partition.current();
      bytes += batch.bytes;
      if (bytes > CALL_BYTES && partitions.length > 0) break;
      for (const item of batch.items) latest = Math.max(latest, item.deadline);
      channel.ready.delete(partition);
      partition.isReady = false;
      if (partition === this.#collecting) this.#collecting = undefined;
      partition.isBusy = true;
      partitions.push(partition);
    }
    const sentAt = now();
    const deadline = this.#callDeadline(latest);
    channel.isBusy = true;
    const canLeave = this.#sendsJobs && this.#layout.hasSeveralOwners;
    const cancelLeaving = canLeave ? startTimer(SLOW_MS, () => this.#leaveSlow(channel.owner), { ref: false }) : undefined;
    const reply = await channel.link.once(deadline, (connection) => this.#publish(connection, partitions, deadline)).catch(asHQueueError);
    cancelLeaving?.();
    this.#layout.slowOwners.delete(channel.owner);
    channel.isBusy = false;
    const outcomes = (reply instanceof HQueueError ? [] : reply.structs(RESULT)).values();
    for (const partition of partitions) {
      // The application's error callback may have closed the producer.
      if (this.#isClosed) return;
      const batch = partition.current();
      batch.isInFlight = false;
      if (batch.items.length === 0) {
        partition.finish();
        partition.isBusy = false;
      } else {
        const outcome = reply instanceof HQueueError ? reply : resultFor(batch, outcomes.next().value);
        if (outcome instanceof HQueueError) this.#onFailure(partition, batch, outcome);
        else this.#onStored(partition, batch, outcome, sentAt);
      }
      this.#offer(partition);
    }
    this.#schedule();
  }

  /** The batches are encoded only now, because messages can be withdrawn while the connection is being opened. */
  #publish(connection: Connection, partitions: Partition<T>[], deadline: number): Promise<Struct> {
    const requests: Buffer[] = [];
    let timeouts = 0;
    for (const partition of partitions) {
      const batch = partition.pruned();
      if (batch.items.length === 0) continue;
      batch.isInFlight = true;
      timeouts = Math.max(timeouts, batch.timeouts);
      const messages = itemsToSend(batch).map((item) => item.encoded);
      const request = new Writer()
        .structs(F.PUBLISH_REQUEST_MESSAGES, messages)
        .i16(F.PUBLISH_REQUEST_PARTITION_ID, partition.number)
        .data(F.PUBLISH_REQUEST_PRODUCER_ID, this.#producerId)
        .i64(F.PUBLISH_REQUEST_SEQUENCE_NUMBER, batch.sequence);
      requests.push(request.finish());
    }
    return connection.call("publishMany", encodeMany(this.#layout.queue, requests), deadline, { patienceMs: patienceMs(timeouts) });
  }

  /** An attempt ends soon after `retryUntil`. */
  #callDeadline(retryUntil: number): number {
    return now() + Math.min(this.#timeoutMs, Math.max(retryUntil - now(), MIN_CALL_MS));
  }

  #onStored(partition: Partition<T>, batch: Batch<T>, result: Struct, sentAt: number): void {
    const stored = itemsToSend(batch);
    if (stored.length < batch.items.length) partition.split(stored.length);
    partition.finish();
    partition.isBusy = false;
    partition.failures = 0;
    this.#layout.noteStored(result, sentAt);
    for (const [index, encoded] of result.structs(F.PUBLISH_RESULT_IDS).entries()) {
      const id = decodeId(encoded);
      stored[index]?.resolve({ partition: partition.number, id, jobId: storedJobId(partition.number, id), duplicate: false, replaced: false });
    }
    this.#settle(stored);
  }

  #onFailure(partition: Partition<T>, batch: Batch<T>, error: HQueueError): void {
    batch.maybeStored ||= error.maybeStored;
    if (batch.probe) batch.probe.maybeStored ||= error.maybeStored;
    if (isTransient(error)) return this.#retryLater(partition, batch, error);
    partition.isBusy = false;
    const canSplit = batch.items.length > 1 && !batch.maybeStored;
    if (canSplit && hasCode(error, "TOO_LARGE", "NO_SPACE")) return partition.split();
    // If a probe may be stored, the broker could take the next one for its repeat.
    if (error.code === "TOO_LARGE" && batch.items.length > 1 && !batch.probe?.maybeStored) {
      if (batch.probe) this.#settle(batch.items.splice(0, 1), withMaybeStored(error, true));
      batch.probe = { maybeStored: false };
      return;
    }
    // The queue may have been dropped, or created again with fewer partitions.
    this.#layout.invalidate();
    if (this.#sendsJobs && !batch.maybeStored && hasCode(error, "NOT_FOUND", "INVALID")) {
      if (!batch.items.some((item) => item.isPlacedAgain)) {
        for (const item of batch.items) item.isPlacedAgain = true;
        return this.#placeAgain(partition, () => true);
      }
      if (canSplit) return partition.split();
    }
    this.#fail(partition, batch, error);
    if (this.#sendsJobs && error.code === "NO_SPACE" && batch.items.length === 1) {
      // Jobs that are no smaller cannot fit either, and a call for each would outlast their retry time.
      const unfit = partition.takeUnstored((item) => item.encoded.length >= (batch.items[0]?.encoded.length ?? 0));
      this.#settle(unfit, withMaybeStored(error, false));
    }
  }

  #retryLater(partition: Partition<T>, batch: Batch<T>, error: HQueueError): void {
    const time = now();
    const isExpired = (item: T) => item.deadline <= time;
    const unsent = partition.takeWaiting(isExpired);
    if (error.code === "TIMEOUT") batch.timeouts += 1;
    partition.failures += 1;
    this.#layout.noteFailed(partition.number);
    this.#pause(error, partition.failures, () => {
      if (this.#sendsJobs) this.#placeAgain(partition, (item) => !item.key);
      partition.isBusy = false;
      this.#offer(partition);
    });
    if (batch.items.every(isExpired)) this.#fail(partition, batch, error);
    this.#settle(unsent, withMaybeStored(error, false));
  }

  #placeAgain(partition: Partition<T>, matches: (item: T) => boolean): void {
    const wanted = partition.takeUnstored(matches).filter((item) => item.deadline !== WITHDRAWN);
    this.#unplaced = [...wanted, ...this.#unplaced];
  }

  #fail(partition: Partition<T>, batch: Batch<T>, error: HQueueError): void {
    partition.finish();
    this.#settle(batch.items, withMaybeStored(error, batch.maybeStored));
  }
}

function resultFor(batch: Batch<Item>, outcome: Struct | undefined): Struct | HQueueError {
  const result = decodeOutcome(outcome);
  if (result instanceof HQueueError || result.structs(F.PUBLISH_RESULT_IDS).length === itemsToSend(batch).length) return result;
  return new HQueueError("INTERNAL", "the broker's reply lacks the ids of a batch", { maybeStored: true });
}
