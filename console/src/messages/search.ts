// Finds a job by the id that its SDK invented. There is no index, so the broker scans, one page for each request.
import { get, hasStatus, toError } from "../api/client";
import type { Content, MessageRef } from "../api/parts";
import type { DelayedPage, DelayedPut, Message, MessagePage } from "../api/types";
import { queuePath, type Query } from "../lib/paths";
import { delayedPath, readPut } from "../queue/delayedPuts";

/** Django's id is also the key, unless the application gives one. */
const ID_HEADERS = ["django-task-id", "hq-key"];
/** A browser opens six connections to a host. The two scans and the page's polling need the others. */
const CONCURRENT_READS = 3;

type Place = MessageRef | { handle: string };

export interface Found {
  place?: Place;
  /** About what could not be searched. */
  warnings: string[];
}

class Search {
  readonly warnings = new Set<string>();
  private tail?: string | null;

  constructor(
    private readonly queue: string,
    private readonly id: string,
    private readonly signal: AbortSignal,
  ) {}

  stored(): Promise<Place | undefined> {
    return this.scan(this.queue, { order: "newest" });
  }

  /** A delayed job may have been released after `stored` began and before `delayed` reached it. */
  async storedSince(): Promise<Place | undefined> {
    return this.tail ? this.scan(this.queue, { order: "oldest", cursor: this.tail }) : undefined;
  }

  /** A dead letter outlives its message. */
  async dead(): Promise<Place | undefined> {
    const letter = await this.scan(`${this.queue}.dlq`, { order: "newest" }).catch(ignoreMissing);
    const id = letter?.headers?.["hq-id"];
    return id ? { partition: Number(letter.headers?.["hq-partition"]), id } : undefined;
  }

  /** The list has no headers, so each put takes a request. */
  async delayed(): Promise<Place | undefined> {
    let page: DelayedPage | undefined;
    do {
      page = await get<DelayedPage>(delayedPath(this.queue), { cursor: page?.cursor });
      const puts = page.delayed.values();
      const found = (await Promise.all(Array.from({ length: CONCURRENT_READS }, () => this.readUntilFound(puts)))).find(Boolean);
      if (found) return found;
    } while (page.more && !this.signal.aborted);
    return undefined;
  }

  private async readUntilFound(puts: Iterable<DelayedPut>): Promise<DelayedPut | undefined> {
    for (const put of puts) {
      if (this.signal.aborted) break;
      const content = await readPut(this.queue, put, 1).catch(ignoreMissing);
      if (content?.messages.some(this.hasId)) return put;
    }
    return undefined;
  }

  private async scan(queue: string, query: Query): Promise<Message | undefined> {
    let page: MessagePage | undefined;
    do {
      page = await get<MessagePage>(`${queuePath(queue)}/messages`, {
        ...query,
        contains: this.id,
        cursor: page?.cursor ?? query.cursor,
      });
      if (queue === this.queue) this.tail ??= page.tail_cursor;
      for (const warning of page.warnings ?? []) this.warnings.add(warning);
      const message = page.messages.find(this.hasId);
      if (message) return message;
    } while (page.more && !this.signal.aborted);
    return undefined;
  }

  /** Another job may have the id among its arguments. */
  private readonly hasId = ({ headers }: Content): boolean => ID_HEADERS.some((name) => headers?.[name] === this.id);
}

function ignoreMissing(error: unknown): undefined {
  if (!hasStatus(error, 404)) throw error;
}

/** The places are searched side by side, so that a long one does not hold up the answer from another. */
export async function searchJob(queue: string, id: string, signal: AbortSignal): Promise<Found> {
  const done = new AbortController();
  const search = new Search(queue, id, AbortSignal.any([signal, done.signal]));
  let place: Place | undefined;
  const settle = async (part: Promise<Place | undefined>): Promise<void> => {
    try {
      const found = await part;
      place ??= found;
      if (place) done.abort();
    } catch (error) {
      search.warnings.add(toError(error).message);
    }
  };
  await Promise.all([search.stored(), search.dead(), search.delayed()].map(settle));
  if (!place && !signal.aborted) await settle(search.storedSince());
  return { place, warnings: [...search.warnings] };
}
