import { useState } from "preact/hooks";
import { queryString, type Query } from "../lib/paths";
import { get } from "./client";
import { useLoader, type Resource } from "./resource";
import type { Page } from "./parts";

export const PAGE_SIZE = 50;
const MAX_EMPTY_PAGES = 10;
/** The broker has searched for up to a second for an empty page. This keeps a list that finds nothing from occupying it. */
const WAIT_PER_EMPTY_PAGE_MS = 20_000;

export interface Paging {
  previous?: () => void;
  next?: () => void;
}

const nextCursor = (page: Page): string | null | undefined =>
  page.more === false ? undefined : (page.next_cursor ?? page.cursor);

/** One page of a listing that has a cursor. A search can return empty pages; a limited number of them is skipped. */
export function usePagesOf<P extends Page>(
  listing: string,
  read: (cursor?: string) => Promise<P>,
  rows: (page: P) => unknown[],
  intervalMs: number | null,
): Resource<P> & Paging {
  const [visited, setVisited] = useState({ listing, cursors: [] as string[] });
  const cursors = visited.listing === listing ? visited.cursors : [];
  const load = async (signal: AbortSignal) => {
    let page = await read(cursors.at(-1));
    let requests = 1;
    for (; requests < MAX_EMPTY_PAGES && nextCursor(page) && !rows(page).length && !signal.aborted; requests++)
      page = await read(nextCursor(page) ?? undefined);
    return { ...page, requests };
  };
  const page = useLoader(`${listing} ${cursors.at(-1)}`, load, intervalMs, {
    leastWaitMs: ({ requests }) => (requests - 1) * WAIT_PER_EMPTY_PAGE_MS,
  });
  const cursor = page.data && nextCursor(page.data);
  return {
    ...page,
    previous: cursors.length ? () => setVisited({ listing, cursors: cursors.slice(0, -1) }) : undefined,
    next: cursor ? () => setVisited({ listing, cursors: [...cursors, cursor] }) : undefined,
  };
}

/** For a listing that takes one request for a page. */
export const usePages = <P extends Page>(
  path: string,
  query: Query,
  rows: (page: P) => unknown[],
  intervalMs: number | null,
): Resource<P> & Paging =>
  usePagesOf(path + queryString(query), (cursor) => get<P>(path, { ...query, limit: PAGE_SIZE, cursor }), rows, intervalMs);
