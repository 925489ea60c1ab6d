// The calls that a close has to wait for.

export class Pending {
  readonly #calls = new Set<Promise<unknown>>();

  track<T>(call: Promise<T>): Promise<T> {
    const forget = () => this.#calls.delete(call);
    this.#calls.add(call);
    call.then(forget, forget);
    return call;
  }

  /** Waits for the calls that are in progress now. */
  async settled(): Promise<void> {
    await Promise.allSettled(this.#calls);
  }
}
