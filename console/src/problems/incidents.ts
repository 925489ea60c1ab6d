// One cause often raises several problems. They are shown as one incident.
import type { StatusProblem } from "../api/types";

export interface Incident extends StatusProblem {
  /** The problems that follow from this one. */
  effects: StatusProblem[];
}

const LATE = ["lagging", "behind"];
const FAILURES = ["retrying", "keys_failing", "stuck"];
const LETTERS = ["dead_letters", "letters_expiring"];

/** The kinds that a problem of the same subscriber can cause. A kind that is not listed stands alone. */
const EFFECTS = new Map([
  ["failing", [...FAILURES, "endpoint_failing", "endpoint_down", ...LETTERS, ...LATE]],
  ["task_failing", [...FAILURES, ...LETTERS, ...LATE]],
  ["task_hung", ["workers_full", ...LATE]],
  ["blocked", [...FAILURES, ...LATE]],
  ["dead_letters", ["letters_expiring"]],
  ["workers_full", LATE],
  ["task_unknown", LATE],
  ["waiting", LATE],
]);

const SEVERITIES = ["notice", "warning", "critical"];
/** An unknown severity counts as a warning. */
const rank = ({ severity }: StatusProblem): number => (SEVERITIES.includes(severity) ? SEVERITIES.indexOf(severity) : 1);

const explains = (cause: StatusProblem, effect: StatusProblem): boolean =>
  !!cause.subscriber &&
  cause.queue === effect.queue &&
  cause.subscriber === effect.subscriber &&
  (!effect.topic || effect.topic === cause.topic) &&
  rank(cause) >= rank(effect) &&
  !!EFFECTS.get(cause.kind)?.includes(effect.kind);

/** Keeps the broker's order, and every problem. A problem never hides behind a milder one. */
export function toIncidents(problems: StatusProblem[]): Incident[] {
  const causes = problems.filter((problem) => !problems.some((other) => explains(other, problem)));
  const causeOf = new Map(problems.map((problem) => [problem, causes.find((cause) => explains(cause, problem))]));
  return problems
    .filter((problem) => !causeOf.get(problem))
    .map((cause) => ({ ...cause, effects: problems.filter((problem) => causeOf.get(problem) === cause) }));
}
