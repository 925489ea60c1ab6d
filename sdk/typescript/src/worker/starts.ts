// Decides, in shared memory, whether the application's thread starts a message or the stream thread gives it back.
//
// Each slot has one cell with the index of the next message that may start. The application's thread claims a message by raising the
// index, and the stream thread seals the cell. Both are atomic, so exactly one of the two owns each message.

import { MAX_CONCURRENCY } from "./lane";

const SEALED = -1;

export class Starts {
  readonly memory: SharedArrayBuffer;
  readonly #cells: Int32Array;

  constructor(memory = new SharedArrayBuffer(MAX_CONCURRENCY * Int32Array.BYTES_PER_ELEMENT)) {
    this.memory = memory;
    this.#cells = new Int32Array(memory);
  }

  open(slot: number, from: number): void {
    Atomics.store(this.#cells, slot, from);
  }

  claim(slot: number, index: number): boolean {
    return Atomics.compareExchange(this.#cells, slot, index, index + 1) === index;
  }

  /** Returns the index after the last message that was claimed. */
  seal(slot: number): number {
    return Atomics.exchange(this.#cells, slot, SEALED);
  }
}
