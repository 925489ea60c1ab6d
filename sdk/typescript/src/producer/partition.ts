// A producer's messages for one partition, and their numbered batches.

import type { Receipt } from "../put";

/** The deadline of a message that nobody waits for any more. */
export const WITHDRAWN = -Infinity;

export interface Item {
  /** A TMessage. */
  readonly encoded: Buffer;
  readonly key: Uint8Array | undefined;
  readonly partition: number | undefined;
  /** When retrying ends. */
  deadline: number;
  /** The latest batch that it was in. */
  batch: Batch<Item> | undefined;
  /** It was placed a second time, because a refusal suggested that the queue had changed. */
  isPlacedAgain?: boolean;
  resolve(receipt: Receipt): void;
}

export interface Batch<T> {
  readonly sequence: number;
  items: T[];
  readonly bytes: number;
  /** An earlier attempt may have been stored, so the batch must not change. */
  maybeStored: boolean;
  isInFlight: boolean;
  timeouts: number;
  /**
   * Set if it was refused for its size after an attempt that may be stored, so that only its first message is sent. A broker refuses that
   * if it has stored the whole batch under this number. See "A batch that is too large" in sdk/protocol.md.
   */
  probe?: { maybeStored: boolean };
}

export function itemsToSend<T>(batch: Batch<T>): T[] {
  return batch.probe ? batch.items.slice(0, 1) : batch.items;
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
export class Partition<T extends Item> {
  readonly number: number;
  /** It waits for a call. */
  isReady = false;
  /** A batch is in flight, or waits for its retry. */
  isBusy = false;
  /** How many attempts in a row have failed. */
  failures = 0;
  #waiting: T[] = [];
  /** The first is the one to send. The others are halves that come after it. */
  #batches: Batch<T>[] = [];
  #sequence = 0;

  constructor(number: number) {
    this.number = number;
  }

  get isEmpty(): boolean {
    return this.#waiting.length === 0 && this.#batches.length === 0;
  }

  add(item: T): void {
    this.#waiting.push(item);
  }

  current(): Batch<T> {
    const batch = this.#batches[0] ?? this.#numbered(this.#waiting.splice(0, this.#fitting()));
    this.#batches[0] = batch;
    return batch;
  }

  finish(): void {
    this.#batches.shift();
  }

  /** Replaces the current batch by its first `count` messages and the rest. The later batches get new numbers too, since numbers must rise. */
  split(count = Math.ceil(this.current().items.length / 2)): void {
    const [items = [], ...later] = this.#batches.splice(0).map((batch) => batch.items);
    this.#batches.push(...[items.slice(0, count), items.slice(count), ...later].map((each) => this.#numbered(each)));
  }

  /** Removes the matching messages that are in no batch yet. */
  takeWaiting(matches: (item: T) => boolean): T[] {
    const taken = this.#waiting.filter(matches);
    this.#waiting = this.#waiting.filter((item) => !matches(item));
    return taken;
  }

  /** Removes the matching messages that are certainly not stored. No batch may be in flight. */
  takeUnstored(matches: (item: T) => boolean): T[] {
    const open = this.#batches.filter((batch) => !batch.maybeStored);
    const taken = open.flatMap((batch) => batch.items.filter(matches));
    for (const item of taken) item.batch = undefined;
    for (const batch of open) batch.items = batch.items.filter((item) => item.batch);
    this.#batches = this.#batches.filter((batch) => batch.items.length > 0);
    return [...taken, ...this.takeWaiting(matches)];
  }

  /** Returns the current batch without its withdrawn messages. One that may be stored stays whole while any of them is wanted. */
  pruned(): Batch<T> {
    const batch = this.current();
    const wanted = batch.items.filter((item) => item.deadline !== WITHDRAWN);
    if (!batch.maybeStored || wanted.length === 0) batch.items = wanted;
    return batch;
  }

  takeAll(): T[] {
    return [...this.#batches.splice(0).flatMap((batch) => batch.items), ...this.#waiting.splice(0)];
  }

  #fitting(): number {
    let bytes = 0;
    const over = this.#waiting.findIndex((item) => (bytes += item.encoded.length) > BATCH_BYTES);
    return over < 0 ? this.#waiting.length : Math.max(over, 1);
  }

  #numbered(items: T[]): Batch<T> {
    this.#sequence += 1;
    const bytes = items.reduce((sum, item) => sum + item.encoded.length, 0);
    const batch = { sequence: this.#sequence, items, bytes, maybeStored: false, isInFlight: false, timeouts: 0 };
    for (const item of items) item.batch = batch;
    return batch;
  }
}
