// What a problem is about, and the page that shows it.
import type { StatusProblem } from "../api/types";
import { unescapeTopic } from "../lib/escapes";
import { messagePath, queryString, queuePath, subscriberPath, WORKER_SUBSCRIBERS } from "../lib/paths";

/** Any other kind leads to its subject's first tab. */
const TABS = new Map([
  ["dead_letters", "/dead-letters"],
  ["letters_expiring", "/dead-letters"],
  ["workers_full", "/jobs"],
  ["task_hung", "/jobs"],
  ["offline", "/partitions"],
]);

export const subjectOf = ({ broker, queue, subscriber, topic }: StatusProblem): string =>
  queue ? [queue, subscriber, topic].filter(Boolean).join(" / ") : (broker ?? "Cluster");

export function pathOf({ kind, broker, queue, subscriber, topic, partition, message_id }: StatusProblem): string | undefined {
  if (!queue) return broker ? "/brokers" : undefined;
  // Workers' dead letters are shown as dead jobs.
  const listsDeadJobs = TABS.get(kind) === "/dead-letters" && WORKER_SUBSCRIBERS.includes(subscriber ?? "");
  const tab = listsDeadJobs ? "/jobs" : TABS.get(kind);
  const state = tab === "/jobs" ? (listsDeadJobs ? "dead" : "running") : undefined;
  if (subscriber && topic)
    return subscriberPath(queue, subscriber) + (tab ?? "/tasks") + queryString({ task: unescapeTopic(topic), state });
  if (message_id && partition != null) return messagePath(queue, { partition, id: message_id });
  return (subscriber ? subscriberPath(queue, subscriber) : queuePath(queue)) + (tab ?? "") + queryString({ state });
}
