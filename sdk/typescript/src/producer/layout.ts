// What a producer knows about a queue's partitions: how many there are, and which of them are up.

import { asHQueueError, hasCode, type HQueueError, isTransient, withMaybeStored } from "../errors";
import * as F from "../fields";
import { patienceMs } from "../net/connection";
import type { Link } from "../net/link";
import { now } from "../time";
import { RESULT } from "../wire/framing";
import type { Struct } from "../wire/reader";
import { Writer } from "../wire/writer";

/** The protocol's limit for placing keys by a partition count. */
const COUNT_VALID_MS = 1000;
/** Longer than a broker takes to refuse a put for a dead owner, so that a message does not alternate between two such partitions. */
const AVOID_MS = 5000;

/** Makes a lookup, and declares the queue if that is needed. */
type WithQueue = (timeoutMs: number, lookUp: () => Promise<string[]>) => Promise<string[]>;

export class Layout {
  readonly queue: string;
  /** Zero until a broker has answered. */
  count = 0;
  hasSeveralOwners = false;
  /** The owners for which a call is overdue. */
  readonly slowOwners = new Set<string>();
  readonly #link: Link;
  readonly #withQueue: WithQueue;
  /** Until when to avoid each partition number and each owner's address. */
  readonly #avoided = new Map<number | string, number>();
  /** The address is empty if the partition has no owner. */
  #owners: string[] = [];
  #isAllUp = true;
  #countedAt = -Infinity;
  #timeouts = 0;
  #refreshing: Promise<HQueueError | undefined> | undefined;
  #turn = Math.floor(Math.random() * 2 ** 15);

  constructor(queue: string, link: Link, withQueue: WithQueue = (_timeoutMs, lookUp) => lookUp()) {
    this.queue = queue;
    this.#link = link;
    this.#withQueue = withQueue;
  }

  get isFresh(): boolean {
    return now() - this.#countedAt < COUNT_VALID_MS;
  }

  ownerOf(partition: number): string {
    return this.#owners[partition] ?? "";
  }

  invalidate(): void {
    this.#countedAt = -Infinity;
  }

  /** Makes one attempt, which concurrent callers share. Returns the error if there is no count to use. */
  refresh(deadline: number): Promise<HQueueError | undefined> {
    return (this.#refreshing ??= this.#refresh(deadline).finally(() => (this.#refreshing = undefined)));
  }

  /** Takes the count from a TPublishResult. While a partition is down, the lookups go on, because only they show its return. */
  noteStored(result: Struct, sentAt: number): void {
    const count = result.number(F.PUBLISH_RESULT_PARTITIONS);
    if (!count || sentAt <= this.#countedAt) return;
    this.count = count;
    if (this.#isAllUp) this.#countedAt = sentAt;
  }

  noteFailed(partition: number): void {
    const owner = this.#owners[partition];
    this.#isAllUp = false;
    this.#avoided.set(partition, now() + AVOID_MS);
    if (owner) this.#avoided.set(owner, now() + AVOID_MS);
  }

  /** The partitions take turns, except those that seem to be down. A slow owner is the second choice, and one that has failed the third. */
  next(isStuck?: (partition: number) => boolean): number {
    for (const [each, until] of this.#avoided) if (until <= now()) this.#avoided.delete(each);
    let choice: number | undefined;
    let lastResort: number | undefined;
    for (let step = 1; step <= this.count; step += 1) {
      const partition = (this.#turn + step) % this.count;
      const owner = this.#owners[partition];
      if (owner === "" || this.#avoided.has(partition) || isStuck?.(partition)) continue;
      lastResort ??= partition;
      if (owner && this.#avoided.has(owner)) continue;
      choice ??= partition;
      if (owner && this.slowOwners.has(owner)) continue;
      choice = partition;
      break;
    }
    this.#turn = choice ?? lastResort ?? (this.#turn + 1) % this.count;
    return this.#turn;
  }

  async #refresh(deadline: number): Promise<HQueueError | undefined> {
    try {
      this.#owners = await this.#withQueue(Math.max(deadline - now(), 0), () => this.#lookUp(deadline));
      this.count = Math.max(1, this.#owners.length);
      this.#isAllUp = !this.#owners.includes("");
      this.hasSeveralOwners = new Set(this.#owners).size > 1;
      this.#timeouts = 0;
    } catch (error) {
      if (hasCode(error, "TIMEOUT")) this.#timeouts += 1;
      // The old count stays in use while no broker answers.
      if (!isTransient(error) || this.count === 0) return withMaybeStored(asHQueueError(error), false);
    }
    this.#countedAt = now();
    return undefined;
  }

  async #lookUp(deadline: number): Promise<string[]> {
    const args = new Writer().data(F.GET_QUEUE_LOCATIONS_ARGS_QUEUE_NAME, this.queue).finish();
    const limits = { patienceMs: patienceMs(this.#timeouts) };
    const reply = await this.#link.lookUp(deadline, (connection) => connection.call("getQueueLocations", args, deadline, limits));
    return reply.texts(RESULT);
  }
}
