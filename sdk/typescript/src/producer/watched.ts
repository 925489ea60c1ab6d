// Tells whether the application has looked at the outcome of a message.

import type { HQueueError } from "../errors";

/** The failed messages that neither a flush nor their own promise has reported. */
export interface Unseen {
  count: number;
  /** The first failure since the count was zero. */
  error: HQueueError;
}

/** A promise that may be ignored, and notices when it is not. `await`, `catch` and `Promise.all` all call `then`. */
export class Watched<T> extends Promise<T> {
  #isWatched = false;
  #unseen: Unseen | undefined;

  static override get [Symbol.species](): PromiseConstructor {
    return Promise;
  }

  constructor(executor: (resolve: (value: T | PromiseLike<T>) => void, reject: (reason: unknown) => void) => void) {
    super(executor);
    void super.then(undefined, ignore);
  }

  override then<A = T, B = never>(
    onResolved?: ((value: T) => A | PromiseLike<A>) | null,
    onRejected?: ((reason: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    if (this.#unseen && !this.#isWatched) this.#unseen.count -= 1;
    this.#isWatched = true;
    return super.then(onResolved, onRejected);
  }

  /** The same outcome, for the SDK's own use. */
  unwatched(): Promise<T> {
    return super.then();
  }

  /** Counts this failure until the application looks at it. */
  countIn(unseen: Unseen): void {
    if (this.#isWatched) return;
    this.#unseen = unseen;
    unseen.count += 1;
  }
}

function ignore(): void {}
