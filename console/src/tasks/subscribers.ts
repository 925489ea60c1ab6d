// Tells a queue of tasks from other queues.
import { useGrants } from "../api/grants";
import { useResource } from "../api/resource";
import type { QueueStatus, Subscription } from "../api/types";
import { queuePath, TASK_SUBSCRIBER, WORKER_SUBSCRIBERS } from "../lib/paths";

/** A queue of tasks has few subscribers, and the status of many is slow. */
const EXAMINED = 20;

/** A broker that has restarted knows no tasks until a worker or a job arrives, so the name counts too, unless it is a webhook's. */
export const runsTasks = ({ name, tasks, workers, endpoints }: Subscription): boolean =>
  !!tasks?.length || (WORKER_SUBSCRIBERS.includes(name) && (!!workers?.length || !endpoints.length));

/** The subscriber that runs the queue's jobs, or that the first worker will create. */
export function taskSubscriberOf({ subscriptions, problems }: QueueStatus): string | null {
  if (problems?.some(({ kind }) => kind === "no_subscriber")) return TASK_SUBSCRIBER;
  const names = subscriptions.filter(runsTasks).map(({ name }) => name);
  if (names.includes(TASK_SUBSCRIBER)) return TASK_SUBSCRIBER;
  return names.length === 1 ? (names[0] ?? null) : null;
}

/** Undefined while it loads. */
export function useTaskSubscriber(queue: string): string | null | undefined {
  const mayMonitor = useGrants(queue)("monitor");
  const { data, error } = useResource<QueueStatus>(mayMonitor ? `${queuePath(queue)}/status?limit=${EXAMINED}` : null, null);
  if (data) return taskSubscriberOf(data);
  return error || !mayMonitor ? null : undefined;
}
