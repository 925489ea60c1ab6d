// The messages that abandoned pushes have consumed. When they come again, they are acknowledged without running the handler.

import { isBefore } from "../id";
import type { Push } from "./push";

const REMEMBER_MS = 600_000;
/** Per partition. A message that is not remembered is merely repeated. */
const MAX_REMEMBERED = 100_000;

export class Memory {
  /** For each partition, the epoch in which each id was consumed and when it is forgotten. */
  readonly #partitions = new Map<number, Map<string, { epoch: bigint | undefined; until: number }>>();

  add({ partition, epoch }: Push, ids: readonly string[], time: number): void {
    const remembered = new Map([...(this.#partitions.get(partition) ?? [])].filter(([, { until }]) => until > time));
    for (const id of ids.slice(0, MAX_REMEMBERED - remembered.size)) remembered.set(id, { epoch, until: time + REMEMBER_MS });
    this.#partitions.set(partition, remembered);
  }

  /** Returns how many messages at the start of the push are consumed already, and forgets them. */
  take(push: Push, time: number): number {
    const remembered = this.#partitions.get(push.partition);
    if (!remembered) return 0;
    const firstNew = push.ids.findIndex((id) => {
      const entry = remembered.get(id);
      remembered.delete(id);
      // In another epoch, an older job of the key may have run again on another worker.
      return !entry || entry.until <= time || entry.epoch !== push.epoch;
    });
    const next = push.ids[firstNew];
    for (const [id, { until }] of remembered) {
      // A seek may be replaying the messages after one that has to run.
      if (until <= time || (next !== undefined && !isBefore(id, next))) remembered.delete(id);
    }
    if (remembered.size === 0) this.#partitions.delete(push.partition);
    return firstNew < 0 ? push.ids.length : firstNew;
  }
}
