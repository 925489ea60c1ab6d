// Keeps the enqueues and the cancels of one name in the order in which they were called, although they use different connections.

/** A job whose first try is shared may need a second call, so every later call of its name waits for it. */
type Kind = "enqueue" | "shared" | "cancel";
export type Turn = Promise<unknown> | undefined;

/** The latest call of a name. Consecutive enqueues or cancels have the same turn, because their connection keeps their order. */
interface Latest {
  readonly kind: Kind;
  readonly turn: Turn;
  /** This call and all before it have ended. */
  readonly ended: Promise<unknown>;
}

export class NameOrder {
  readonly #latest = new Map<string, Latest>();

  isBusy(slot: string): boolean {
    return this.#latest.has(slot);
  }

  /** `call` must wait for its turn, if it gets one. */
  add<T>(kind: Kind, slots: readonly string[], call: (turn: Turn) => Promise<T>): Promise<T> {
    const earlier = [...new Set(slots.map((slot) => this.#latest.get(slot)))].filter((each) => each !== undefined);
    const turns = earlier.map((each) => (each.kind === kind && kind !== "shared" ? each.turn : each.ended));
    const turn = turns.length > 1 ? Promise.all(turns) : turns[0];
    const result = call(turn);
    const ended = Promise.allSettled([result, ...earlier.map((each) => each.ended)]).then(() => {
      for (const slot of slots) if (this.#latest.get(slot) === latest) this.#latest.delete(slot);
    });
    const latest: Latest = { kind, turn, ended };
    for (const slot of slots) this.#latest.set(slot, latest);
    return result;
  }
}
