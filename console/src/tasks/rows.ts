import type { Task } from "../api/parts";
import type { StatusProblem, Subscription } from "../api/types";
import { unescapeTopic } from "../lib/escapes";
import { needsAttention } from "../problems/Problems";

export interface TaskRow {
  /** As the status writes it. Absent for the sum of the tasks that have no figures of their own. */
  label?: string;
  /** As a request names it. */
  topic?: string;
  figures?: Task;
  /** Its worst. */
  problem?: StatusProblem;
  isPaused: boolean;
}

/**
 * A task that is paused or has a problem gets a row even without figures. The chosen task comes first, and then those with a
 * problem. The order ignores the figures, so that a button does not move away under the pointer.
 */
export function taskRows({ tasks, problems, paused_topics }: Subscription, chosen?: string): TaskRow[] {
  const figures = new Map(tasks?.map((task) => [task.topic ?? undefined, task]));
  const urgent = problems?.filter((problem) => problem.topic && needsAttention(problem)) ?? [];
  const paused = new Set(paused_topics);
  const labels = new Set([...figures.keys(), ...paused, ...urgent.flatMap(({ topic }) => topic ?? [])]);
  const rows = [...labels].sort().map((label) => ({
    label,
    topic: label && unescapeTopic(label),
    figures: figures.get(label),
    problem: urgent.find(({ topic }) => topic === label),
    isPaused: label !== undefined && paused.has(label),
  }));
  const rank = ({ topic, problem }: TaskRow): number => (chosen && topic === chosen ? 0 : problem ? 1 : 2);
  return rows.sort((a, b) => rank(a) - rank(b));
}
