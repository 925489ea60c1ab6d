// A task's unfinished jobs, and how far the broker is with setting them aside.
import type { Task } from "../api/parts";
import type { SubscriberDetails } from "../api/types";
import { unescapeTopic } from "../lib/escapes";

type Status = Pick<SubscriberDetails, "tasks" | "dead_letters" | "lag_messages">;

/** Undefined if the broker does not know it. */
function backlogOf(task?: Task): number | undefined {
  return task?.workload ? task.workload.ready + task.workload.running + task.workload.waiting : undefined;
}

const taskOf = ({ tasks }: Status, topic?: string): Task | undefined =>
  tasks?.find((task) => task.topic && unescapeTopic(task.topic) === topic);

/**
 * Estimates how many of the skipped jobs are not dead letters yet. Counting them would read the whole backlog, so this compares the
 * status with the one before the skip. The lag ends the wait if letters are dropped meanwhile, or if a running job succeeds.
 */
export function stillToStore(skipped: number, before: Status, now: Status, topic?: string): number {
  const taskBefore = taskOf(before, topic);
  const task = taskOf(now, topic);
  const stored = task && taskBefore ? task.dead_letters - taskBefore.dead_letters : now.dead_letters - before.dead_letters;
  return Math.max(0, Math.min(skipped, skipped - stored, backlogOf(task) ?? now.lag_messages ?? skipped));
}
