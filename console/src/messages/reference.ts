// The ways to name a job in a search.
import type { MessageRef } from "../api/parts";
import { queryString, queuePath } from "../lib/paths";
import { trim } from "../lib/typography";

export type JobReference = { handle: string } | { invented: string } | { id: string; partition?: number };

/** `hqueue put` prints the partition and then the id or the handle. A handle does not need its partition. */
const REFERENCE = /^(?:(\d{1,5})[\s/,-]+)?(?:(\d{1,19}:\d{1,5})|([0-9a-f]{32}(?:\.\d{1,9})?))$/;
/** The time has at least 12 digits, so that a date is not taken for a job id. */
const JOB_ID = /^(\d{1,5})-(\d{12,19})-(\d{1,5})$/;
/** The id of a Django task result, or the key that an SDK invents for a job without one. */
const INVENTED = /^hq-any-[0-9a-f-]{16,36}$/;

export function parseReference(text: string): JobReference | undefined {
  const normal = trim(text).toLowerCase().replace(JOB_ID, "$1/$2:$3");
  if (INVENTED.test(normal)) return { invented: normal };
  const [, partition, id, handle] = REFERENCE.exec(normal) ?? [];
  if (handle) return { handle };
  return id ? { id, partition: partition ? Number(partition) : undefined } : undefined;
}

/** This id also works for a delayed job, and saves the broker the search for its handle. */
export const storedJobId = ({ partition, id }: MessageRef): string => `${partition}-${id.replace(":", "-")}`;

/** The console's page that looks for the job that `text` names. */
export const findPath = (queue: string, text: string): string => `${queuePath(queue)}/find${queryString({ job: trim(text) })}`;
