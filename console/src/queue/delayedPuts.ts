// How the API addresses a delayed put. A schedule gets a new handle with every occurrence, so it goes by its name and key.
import { get, hasStatus, send } from "../api/client";
import type { DelayedMessages, DelayedPage, DelayedPut } from "../api/types";
import { queryString, queuePath } from "../lib/paths";

export const delayedPath = (queue: string): string => `${queuePath(queue)}/delayed`;
const handlePath = (queue: string, { handle }: DelayedPut): string => `${delayedPath(queue)}/${encodeURIComponent(handle)}`;
const namePath = (queue: string, { name, key, key_base64 }: DelayedPut): string =>
  delayedPath(queue) + queryString({ name, key, key_base64 });

export const isSchedule = ({ cron, every }: DelayedPut): boolean => !!(cron || every);

const goesByName = (put: DelayedPut): boolean => isSchedule(put) && !!put.name;

/** The same for all occurrences of a schedule, unless the token may not see its name. */
export const identityOf = (put: DelayedPut): string =>
  isSchedule(put) && put.name ? JSON.stringify([put.name, put.key, put.key_base64]) : put.handle;

export async function readPut(queue: string, put: DelayedPut, limit: number): Promise<DelayedMessages> {
  const read = (current: DelayedPut): Promise<DelayedMessages> => get(handlePath(queue, current), { limit });
  if (!goesByName(put)) return read(put);
  const readCurrent = async (): Promise<DelayedMessages> => {
    const { delayed } = await get<DelayedPage>(namePath(queue, put));
    return read(delayed[0] ?? put);
  };
  // An occurrence can fall between the two requests.
  return readCurrent().catch((error: unknown) => (hasStatus(error, 404) ? readCurrent() : Promise.reject(error)));
}

export const cancelPut = (queue: string, put: DelayedPut): Promise<void> =>
  send("DELETE", goesByName(put) ? namePath(queue, put) : handlePath(queue, put));
