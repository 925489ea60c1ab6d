import type { StatusProblem } from "../api/types";

/**
 * The problems of a collapsed list, in the broker's order, which is worst first. Queues take turns, so that the many endpoints of one
 * queue do not hide the only problem of another.
 */
export function firstProblems<P extends StatusProblem>(problems: P[], limit: number): P[] {
  const turns = problems.map((problem, index) => ({
    problem,
    turn: problems.slice(0, index).filter(({ queue }) => queue === problem.queue).length,
  }));
  const chosen = turns.toSorted((a, b) => a.turn - b.turn).slice(0, limit);
  return turns.filter((entry) => chosen.includes(entry)).map(({ problem }) => problem);
}
