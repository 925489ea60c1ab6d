// A producer's messages for one partition, and their numbered batches.

import type { HQueueError } from "../errors";
import type { Receipt } from "../put";
import type { Watched } from "./watched";

export interface Item {
  /** Counts the producer's messages in the order in which they were sent. */
  readonly number: number;
  /** A TMessage. */
  readonly encoded: Buffer;
  readonly key: Uint8Array | undefined;
  readonly partition: number | undefined;
  /** When retrying ends. It is set when the message enters the buffer. */
  deadline: number;
  readonly receipt: Watched<Receipt>;
  /** The result of `send`, while the message is not in the buffer. It then tells the application of a failure. */
  admission: Watched<unknown> | undefined;
  resolve(receipt: Receipt): void;
  reject(error: HQueueError): void;
}

export interface Batch {
  readonly sequence: number;
  readonly items: Item[];
  readonly bytes: number;
  /** An earlier attempt may have been stored, so the batch must not change. */
  maybeStored: boolean;
}

/** Large enough for a sync to be a small part of the cost, and small enough for a retry to be cheap. */
const BATCH_BYTES = 1 << 20;

/** A key's partition is its 64-bit FNV-1a hash modulo the count. The hash is kept in two halves, because BigInt is slow. */
export function partitionOf(key: Uint8Array, count: number): number {
  let high = 0xcbf29ce4;
  let low = 0x84222325;
  for (const byte of key) {
    low = (low ^ byte) >>> 0;
    // The prime is 2^40 + 0x1b3.
    const product = low * 0x1b3;
    high = (Math.imul(high, 0x1b3) + (low << 8) + Math.floor(product / 2 ** 32)) >>> 0;
    low = product >>> 0;
  }
  return ((high % count) * 2 ** 32 + low) % count;
}

/** It has one batch in flight at a time, which keeps the order without the protocol's pipelining. */
export class Partition {
  readonly number: number;
  /** A batch is in flight, or waits for its retry. */
  isBusy = false;
  /** How many attempts in a row have failed. */
  failures = 0;
  #waiting: Item[] = [];
  /** The first is the one to send. The others are halves that come after it. */
  readonly #batches: Batch[] = [];
  #sequence = 0;

  constructor(number: number) {
    this.number = number;
  }

  get isEmpty(): boolean {
    return this.#waiting.length === 0 && this.#batches.length === 0;
  }

  add(item: Item): void {
    this.#waiting.push(item);
  }

  current(): Batch {
    const batch = this.#batches[0] ?? this.#numbered(this.#waiting.splice(0, this.#fitting()));
    this.#batches[0] = batch;
    return batch;
  }

  finish(): void {
    this.#batches.shift();
  }

  /** Replaces the current batch by its halves. The later batches get new numbers too, since numbers must rise. */
  split(): void {
    const [items = [], ...later] = this.#batches.splice(0).map((batch) => batch.items);
    const half = Math.ceil(items.length / 2);
    this.#batches.push(...[items.slice(0, half), items.slice(half), ...later].map((each) => this.#numbered(each)));
  }

  /** Removes the messages that are in no batch yet and are out of time. */
  takeExpired(time: number): Item[] {
    const firstValid = this.#waiting.findIndex((item) => item.deadline > time);
    return this.#waiting.splice(0, firstValid < 0 ? Infinity : firstValid);
  }

  takeAll(): Item[] {
    return [...this.#batches.splice(0).flatMap((batch) => batch.items), ...this.#waiting.splice(0)];
  }

  #fitting(): number {
    let bytes = 0;
    const over = this.#waiting.findIndex((item) => (bytes += item.encoded.length) > BATCH_BYTES);
    return over < 0 ? this.#waiting.length : Math.max(over, 1);
  }

  #numbered(items: Item[]): Batch {
    this.#sequence += 1;
    return { sequence: this.#sequence, items, bytes: items.reduce((sum, item) => sum + item.encoded.length, 0), maybeStored: false };
  }
}
