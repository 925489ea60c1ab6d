import { queryString, queuePath, subscriberPath } from "../lib/paths";
import { useGrants } from "./grants";
import type { Owner } from "./parts";
import { useResource } from "./resource";
import type { History, Lag, TaskHistory, Usage } from "./types";

const SLOW_POLL_MS = 10_000;

/** Without `queue`, the total of all queues. */
export function useHistory(queue?: string, subscriber?: string) {
  const path = queue === undefined ? "/history" : `${queuePath(queue)}/history${queryString({ subscriber })}`;
  return useResource<History>(useGrants(queue ?? "*")("monitor") ? path : null, SLOW_POLL_MS).data;
}

export const useTaskHistory = (owner?: Owner): TaskHistory | undefined =>
  useResource<TaskHistory>(owner ? `${subscriberPath(owner.queue, owner.name)}/task-history` : null, SLOW_POLL_MS).data;

export const useUsage = () => useResource<Usage>(useGrants("*")("monitor") ? "/usage" : null, SLOW_POLL_MS).data;

export const useLag = (queue: string, subscriber?: string) =>
  useResource<Lag>(`${queuePath(queue)}/lag${queryString({ subscriber })}`).data;
