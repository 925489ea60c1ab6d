// Places a producer's messages in partitions, and sends their batches through a configured broker until each is stored or has failed.

import { randomBytes } from "node:crypto";
import { asHQueueError, hasCode, HQueueError, isTransient, withMaybeStored } from "../errors";
import * as F from "../fields";
import { decodeId } from "../id";
import type { Brokers } from "../net/brokers";
import { Link } from "../net/link";
import { backoffMs, now } from "../time";
import { decodeError, RESULT } from "../wire/framing";
import type { Struct } from "../wire/reader";
import { Writer } from "../wire/writer";
import { type Batch, type Item, Partition, partitionOf } from "./partition";

/** Together with one more batch, a call stays below the limit of a request. */
const CALL_BYTES = 4 << 20;
/** The protocol's limit for placing keys by a partition count. */
const COUNT_VALID_MS = 1000;
/** A healthy broker needs time to sync a batch, even if there is no time left to retry it. */
const MIN_CALL_MS = 1000;

/** A connection that has one call in flight. What arrives meanwhile forms the next call. */
interface Channel {
  readonly link: Link;
  readonly ready: Set<Partition>;
  isBusy: boolean;
}

export class Sender {
  readonly #queue: string;
  readonly #timeoutMs: number;
  readonly #settle: (items: Item[], error?: HQueueError) => void;
  readonly #producerId = randomBytes(16);
  readonly #first: Channel;
  /** A call waits for its slowest partition, so those that are failing have a connection of their own. */
  readonly #retries: Channel;
  readonly #partitions = new Map<number, Partition>();
  readonly #pauses = new Set<NodeJS.Timeout>();
  #unplaced: Item[] = [];
  #count = 0;
  #countedAt = -Infinity;
  #countFailures = 0;
  #isCounting = false;
  #nextUnkeyed = Math.floor(Math.random() * 2 ** 15);
  #isScheduled = false;
  #isClosed = false;

  /** `settle` is called once for each message: after it is resolved, or with the error that rejects it. */
  constructor(brokers: Brokers, queue: string, settle: (items: Item[], error?: HQueueError) => void) {
    this.#queue = queue;
    this.#timeoutMs = brokers.settings.timeoutMs;
    this.#settle = settle;
    this.#first = { link: new Link(brokers), ready: new Set(), isBusy: false };
    this.#retries = { link: new Link(brokers), ready: new Set(), isBusy: false };
  }

  add(item: Item): void {
    this.#unplaced.push(item);
    this.#schedule();
  }

  /** Returns the messages that have no outcome yet. */
  close(): Item[] {
    this.#isClosed = true;
    this.#pauses.forEach(clearTimeout);
    this.#first.link.destroy();
    this.#retries.link.destroy();
    return [...[...this.#partitions.values()].flatMap((partition) => partition.takeAll()), ...this.#unplaced.splice(0)];
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(() => {
      this.#isScheduled = false;
      if (this.#isClosed) return;
      if (this.#unplaced.length > 0 && !this.#isCounting) {
        if (now() - this.#countedAt < COUNT_VALID_MS) this.#place();
        else void this.#recount();
      }
      for (const channel of [this.#first, this.#retries]) {
        if (!channel.isBusy && channel.ready.size > 0) void this.#send(channel);
      }
    });
  }

  #pause(failures: number, resume: () => void): void {
    const timer = setTimeout(() => {
      this.#pauses.delete(timer);
      resume();
      this.#schedule();
    }, backoffMs(failures));
    this.#pauses.add(timer);
  }

  async #recount(): Promise<void> {
    this.#isCounting = true;
    const args = new Writer().data(F.GET_QUEUE_LOCATIONS_ARGS_QUEUE_NAME, this.#queue).finish();
    const reply = await this.#call(this.#first.link, "getQueueLocations", args, this.#unplaced[0]?.deadline ?? 0);
    if (this.#isClosed) return;
    if (!(reply instanceof HQueueError)) {
      this.#count = Math.max(1, reply.texts(RESULT).length);
      this.#countFailures = 0;
    } else if (!isTransient(reply)) {
      this.#isCounting = false;
      return this.#settle(this.#unplaced.splice(0), withMaybeStored(reply, false));
    } else if (this.#count === 0) {
      const time = now();
      const expired = this.#unplaced.filter((item) => item.deadline <= time);
      this.#unplaced = this.#unplaced.slice(expired.length);
      this.#countFailures += 1;
      this.#pause(this.#countFailures, () => (this.#isCounting = false));
      return this.#settle(expired, withMaybeStored(reply, false));
    }
    // The old count stays in use while no broker answers.
    this.#countedAt = now();
    this.#isCounting = false;
    this.#place();
    this.#schedule();
  }

  #place(): void {
    let unkeyed: number | undefined;
    for (const item of this.#unplaced.splice(0)) {
      const number = item.partition ?? (item.key ? partitionOf(item.key, this.#count) : (unkeyed ??= this.#healthyPartition()));
      const partition = this.#partitions.get(number) ?? new Partition(number);
      this.#partitions.set(number, partition);
      partition.add(item);
      this.#offer(partition);
    }
  }

  /** The partitions take turns, except those whose batch is being retried. */
  #healthyPartition(): number {
    for (let tried = 0; tried < this.#count; tried += 1) {
      this.#nextUnkeyed = (this.#nextUnkeyed + 1) % this.#count;
      const partition = this.#partitions.get(this.#nextUnkeyed);
      if (!partition?.failures || partition.isEmpty) break;
    }
    return this.#nextUnkeyed;
  }

  #offer(partition: Partition): void {
    if (!partition.isBusy && !partition.isEmpty) (partition.failures > 0 ? this.#retries : this.#first).ready.add(partition);
  }

  async #send(channel: Channel): Promise<void> {
    const partitions: Partition[] = [];
    let bytes = 0;
    let latest = 0;
    for (const partition of channel.ready) {
      const batch = partition.current();
      bytes += batch.bytes;
      if (bytes > CALL_BYTES && partitions.length > 0) break;
      latest = Math.max(latest, batch.items.at(-1)?.deadline ?? 0);
      channel.ready.delete(partition);
      partition.isBusy = true;
      partitions.push(partition);
    }
    const requests = partitions.map((partition) => this.#request(partition));
    const args = new Writer().data(F.PUBLISH_MANY_ARGS_QUEUE_NAME, this.#queue).structs(F.PUBLISH_MANY_ARGS_REQUESTS, requests);
    const sentAt = now();
    channel.isBusy = true;
    const reply = await this.#call(channel.link, "publishMany", args.finish(), latest);
    channel.isBusy = false;
    const outcomes = reply instanceof HQueueError ? [] : reply.structs(RESULT);
    for (const [index, partition] of partitions.entries()) {
      // The application's error callback may have closed the producer.
      if (this.#isClosed) return;
      const batch = partition.current();
      const outcome = reply instanceof HQueueError ? reply : resultFor(batch, outcomes[index]);
      if (outcome instanceof HQueueError) this.#onFailure(partition, batch, outcome);
      else this.#onStored(partition, batch, outcome, sentAt);
      this.#offer(partition);
    }
    this.#schedule();
  }

  #request(partition: Partition): Buffer {
    const { items, sequence } = partition.current();
    const messages = items.map((item) => item.encoded);
    return new Writer()
      .structs(F.PUBLISH_REQUEST_MESSAGES, messages)
      .i16(F.PUBLISH_REQUEST_PARTITION_ID, partition.number)
      .data(F.PUBLISH_REQUEST_PRODUCER_ID, this.#producerId)
      .i64(F.PUBLISH_REQUEST_SEQUENCE_NUMBER, sequence)
      .finish();
  }

  /** Makes one attempt, which ends soon after `retryUntil`. */
  #call(link: Link, method: string, args: Buffer, retryUntil: number): Promise<Struct | HQueueError> {
    const deadline = now() + Math.min(this.#timeoutMs, Math.max(retryUntil - now(), MIN_CALL_MS));
    return link.once(deadline, (connection) => connection.call(method, args, deadline)).catch(asHQueueError);
  }

  #onStored(partition: Partition, batch: Batch, result: Struct, sentAt: number): void {
    partition.finish();
    partition.isBusy = false;
    partition.failures = 0;
    const count = result.number(F.PUBLISH_RESULT_PARTITIONS);
    if (count && sentAt > this.#countedAt) {
      this.#count = count;
      this.#countedAt = sentAt;
    }
    for (const [index, id] of result.structs(F.PUBLISH_RESULT_IDS).entries()) {
      batch.items[index]?.resolve({ partition: partition.number, id: decodeId(id), duplicate: false, replaced: false });
    }
    this.#settle(batch.items);
  }

  #onFailure(partition: Partition, batch: Batch, error: HQueueError): void {
    batch.maybeStored ||= error.maybeStored;
    if (isTransient(error)) {
      const time = now();
      const isExpired = batch.items.every((item) => item.deadline <= time);
      const unsent = partition.takeExpired(time);
      partition.failures += 1;
      this.#pause(partition.failures, () => {
        partition.isBusy = false;
        this.#offer(partition);
      });
      if (isExpired) this.#fail(partition, batch, error);
      return this.#settle(unsent, withMaybeStored(error, false));
    }
    partition.isBusy = false;
    if (hasCode(error, "TOO_LARGE", "NO_SPACE") && batch.items.length > 1 && !batch.maybeStored) return partition.split();
    // The queue may have been created again with fewer partitions.
    this.#countedAt = -Infinity;
    this.#fail(partition, batch, error);
  }

  #fail(partition: Partition, batch: Batch, error: HQueueError): void {
    partition.finish();
    this.#settle(batch.items, withMaybeStored(error, batch.maybeStored));
  }
}

function resultFor(batch: Batch, outcome: Struct | undefined): Struct | HQueueError {
  const error = outcome?.struct(F.PUBLISH_OUTCOME_ERROR);
  if (error) return decodeError(error);
  const result = outcome?.struct(F.PUBLISH_OUTCOME_RESULT);
  if (result?.structs(F.PUBLISH_RESULT_IDS).length === batch.items.length) return result;
  return new HQueueError("INTERNAL", "the broker's reply lacks the ids of a batch", { maybeStored: true });
}
