// Finds the partitions that have a message id. Ids are unique only within a partition.
import { get, hasStatus, toError } from "../api/client";
import type { Explanation, QueueDescription } from "../api/types";
import { count } from "../lib/format";
import { messagePath, queuePath } from "../lib/paths";

/** A browser opens six connections to a host, and the page needs some of them for polling. */
const CONCURRENCY = 4;
/** Each partition takes a request. This is also the limit for browsing. */
const MAX_PARTITIONS = 1024;
/** Enough to show the cause when a broker with many partitions is down. */
const MAX_WARNINGS = 3;

export interface Located {
  matches: Explanation[];
  /** About the partitions that could not be searched. */
  warnings: string[];
}

const hasExisted = ({ state, subscriptions }: Explanation): boolean =>
  state === "stored" || subscriptions.some(({ calls, letter }) => calls.length > 0 || !!letter);

/** Asks for explanations, which need only `monitor` and also know a message that has expired and left a dead letter. */
export async function locate(queue: string, id: string, signal: AbortSignal): Promise<Located> {
  const { partitions } = await get<QueueDescription>(queuePath(queue));
  if (partitions > MAX_PARTITIONS)
    return { matches: [], warnings: [`This queue has too many partitions to search. Give the partition too, as in 0/${id}.`] };
  const answers: Explanation[] = [];
  const failures: string[] = [];
  const remaining = Array(partitions).keys();
  const work = async (): Promise<void> => {
    for (const partition of remaining) {
      if (signal.aborted) return;
      try {
        answers.push(await get<Explanation>(`${messagePath(queue, { partition, id })}/explain`));
      } catch (error) {
        if ([0, 400, 401, 403].some((status) => hasStatus(error, status))) throw error;
        failures.push(`Partition ${partition} was not searched: ${toError(error).message}`);
      }
    }
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, work));
  const possible = answers.filter(({ state }) => state !== "never").sort((a, b) => a.partition - b.partition);
  const warnings = failures.slice(0, MAX_WARNINGS);
  if (failures.length > MAX_WARNINGS) warnings.push(`In all, ${count(failures.length)} partitions were not searched.`);
  return { matches: possible.some(hasExisted) ? possible.filter(hasExisted) : possible, warnings };
}
