// Keeps the enqueues and the cancels of one name in the order in which they were called, although they use different connections.

import type { Data } from "../message";

type Kind = "enqueue" | "cancel";

/** Consecutive calls of one kind. They share a connection, which keeps their order. */
interface Run {
  readonly kind: Kind;
  readonly turn: Promise<unknown> | undefined;
  ended: Promise<unknown> | undefined;
}

export class NameOrder {
  readonly #latest = new Map<string, Run>();

  /** `call` must wait for its turn, if it gets one. */
  add<T>(kind: Kind, name: string, key: Data, call: (turn: Promise<unknown> | undefined) => Promise<T>): Promise<T> {
    const id = `${Buffer.from(key).toString("hex")} ${name}`;
    const latest = this.#latest.get(id);
    const run = latest?.kind === kind ? latest : { kind, turn: latest?.ended, ended: latest?.ended };
    const result = call(run.turn);
    const ended: Promise<void> = Promise.allSettled([run.ended, result]).then(() => {
      if (this.#latest.get(id)?.ended === ended) this.#latest.delete(id);
    });
    run.ended = ended;
    this.#latest.set(id, run);
    return result;
  }
}
