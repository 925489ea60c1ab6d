// The connections of calls that a broker holds until something happens. Any other call on the same connection would end them early.

import type { Brokers } from "./brokers";
import { Link } from "./link";

/** The limit in sdk/protocol.md. It is half of the calls that a broker takes from one connection at a time. */
const WAITS_PER_LINK = 32;

export class WaitLinks {
  readonly #brokers: Brokers;
  /** How many waits use each link. */
  readonly #waits = new Map<Link, number>();
  /** The broker may still hold the call of an aborted wait on these, which takes a place and keeps the process alive. */
  readonly #retired = new WeakSet<Link>();

  constructor(brokers: Brokers) {
    this.#brokers = brokers;
  }

  /** `wait` must make one call at a time. */
  async use<T>(signal: AbortSignal | undefined, wait: (link: Link) => Promise<T>): Promise<T> {
    const link = this.#withRoom();
    this.#count(link, 1);
    try {
      return await wait(link);
    } finally {
      if (signal?.aborted) this.#retired.add(link);
      if (this.#count(link, -1) === 0 && this.#retired.has(link)) {
        this.#waits.delete(link);
        link.destroy();
      }
    }
  }

  /** Fails the waits in progress. */
  destroy(): void {
    for (const link of this.#waits.keys()) link.destroy();
  }

  #withRoom(): Link {
    for (const [link, waits] of this.#waits) {
      if (waits < WAITS_PER_LINK && !this.#retired.has(link)) return link;
    }
    return new Link(this.#brokers);
  }

  #count(link: Link, change: number): number {
    const waits = (this.#waits.get(link) ?? 0) + change;
    this.#waits.set(link, waits);
    return waits;
  }
}
