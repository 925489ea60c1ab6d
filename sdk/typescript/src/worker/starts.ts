// Decides, in shared memory, whether the application's thread starts a message or the stream thread gives it back.
//
// Each slot has one cell with the index of the next message that may start. The application's thread claims a message by raising the
// index, and the stream thread seals the cell. Both are atomic, so exactly one of the two owns each message.
//
// A second cell holds the result of an offer that has not failed. Many results then share one wakeup, and the stream thread finds them
// even if the next handler blocks the event loop.
//
// A third cell holds the partial result of an offer that is still running. A mail could not carry it, because it might be read after the
// slot has gone to another push.

import { MAX_CONCURRENCY } from "./lane";

const SEALED = -1;
const UNFINISHED = -1;
/** The index of the first slot's second cell. */
const RESULTS = MAX_CONCURRENCY;
/** The index of the first slot's third cell. */
const PROGRESS = 2 * MAX_CONCURRENCY;

/** The index of a slot's group. Each group has a block of memory for the largest number of slots. */
export function groupOf(slot: number): number {
  return Math.floor(slot / MAX_CONCURRENCY);
}

function indexOf(slot: number): number {
  return slot % MAX_CONCURRENCY;
}

export class Starts {
  /** The block of the main slot group. */
  readonly memory: SharedArrayBuffer;
  readonly #blocks: Int32Array[] = [];

  constructor(memory?: SharedArrayBuffer) {
    this.memory = this.grow(memory);
  }

  /** Adds the block of the next slot group, and returns it for the other thread to add. */
  grow(memory = new SharedArrayBuffer(3 * MAX_CONCURRENCY * Int32Array.BYTES_PER_ELEMENT)): SharedArrayBuffer {
    this.#blocks.push(new Int32Array(memory));
    return memory;
  }

  #cellsOf(slot: number): Int32Array {
    const cells = this.#blocks[groupOf(slot)];
    if (!cells) throw new RangeError(`slot ${slot} belongs to no group`);
    return cells;
  }

  open(slot: number, from: number): void {
    Atomics.store(this.#cellsOf(slot), indexOf(slot), from);
    Atomics.store(this.#cellsOf(slot), RESULTS + indexOf(slot), UNFINISHED);
    this.setProgress(slot, 0);
  }

  setProgress(slot: number, consumed: number): void {
    Atomics.store(this.#cellsOf(slot), PROGRESS + indexOf(slot), consumed);
  }

  /** How many messages of the push a partial result should have reported by now. */
  progress(slot: number): number {
    return Atomics.load(this.#cellsOf(slot), PROGRESS + indexOf(slot));
  }

  finish(slot: number, consumed: number): void {
    Atomics.store(this.#cellsOf(slot), RESULTS + indexOf(slot), consumed);
  }

  /** How many messages of the push are consumed, once its offer is finished. */
  consumed(slot: number): number | undefined {
    const consumed = Atomics.load(this.#cellsOf(slot), RESULTS + indexOf(slot));
    return consumed === UNFINISHED ? undefined : consumed;
  }

  claim(slot: number, index: number): boolean {
    return Atomics.compareExchange(this.#cellsOf(slot), indexOf(slot), index, index + 1) === index;
  }

  /** Returns the index after the last message that was claimed. */
  seal(slot: number): number {
    return Atomics.exchange(this.#cellsOf(slot), indexOf(slot), SEALED);
  }
}
