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

export class Starts {
  readonly memory: SharedArrayBuffer;
  readonly #cells: Int32Array;

  constructor(memory = new SharedArrayBuffer(3 * MAX_CONCURRENCY * Int32Array.BYTES_PER_ELEMENT)) {
    this.memory = memory;
    this.#cells = new Int32Array(memory);
  }

  open(slot: number, from: number): void {
    Atomics.store(this.#cells, slot, from);
    Atomics.store(this.#cells, RESULTS + slot, UNFINISHED);
    this.setProgress(slot, 0);
  }

  setProgress(slot: number, consumed: number): void {
    Atomics.store(this.#cells, PROGRESS + slot, consumed);
  }

  /** How many messages of the push a partial result should have reported by now. */
  progress(slot: number): number {
    return Atomics.load(this.#cells, PROGRESS + slot);
  }

  finish(slot: number, consumed: number): void {
    Atomics.store(this.#cells, RESULTS + slot, consumed);
  }

  /** How many messages of the push are consumed, once its offer is finished. */
  consumed(slot: number): number | undefined {
    const consumed = Atomics.load(this.#cells, RESULTS + slot);
    return consumed === UNFINISHED ? undefined : consumed;
  }

  claim(slot: number, index: number): boolean {
    return Atomics.compareExchange(this.#cells, slot, index, index + 1) === index;
  }

  /** Returns the index after the last message that was claimed. */
  seal(slot: number): number {
    return Atomics.exchange(this.#cells, slot, SEALED);
  }
}
