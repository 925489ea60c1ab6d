// Follows the states of the messages in a list.
import { useRef } from "preact/hooks";
import { get } from "../api/client";
import type { MessageRef } from "../api/parts";
import { POLL_MS, useLoader, type Resource } from "../api/resource";
import type { JobStatuses } from "../api/types";
import { queuePath } from "../lib/paths";
import { storedJobId } from "./reference";

/** Only an operator changes these states, so they are not polled. */
const FINAL = ["succeeded", "dead", "skipped", "unknown"];

async function update(queue: string, ids: string[], earlier: JobStatuses["jobs"]): Promise<JobStatuses> {
  const finished = Object.fromEntries(
    Object.entries(earlier).filter(([id, { state }]) => ids.includes(id) && FINAL.includes(state)),
  );
  const open = ids.filter((id) => !(id in finished));
  if (!open.length) return { jobs: finished };
  const { jobs, warnings } = await get<JobStatuses>(`${queuePath(queue)}/jobs`, { id: open });
  return { jobs: { ...finished, ...jobs }, warnings };
}

/** The result is keyed by `storedJobId`. New rows wait for the next poll, so that a live tail has one request at a time. */
export function useStatuses(queue: string, rows: MessageRef[]): Resource<JobStatuses> {
  const latest = useRef<{ ids: string[]; jobs: JobStatuses["jobs"] }>({ ids: [], jobs: {} });
  const statuses = useLoader(queue, () => update(queue, latest.current.ids, latest.current.jobs), POLL_MS);
  latest.current = { ids: rows.map(storedJobId), jobs: statuses.data?.jobs ?? {} };
  return statuses;
}
