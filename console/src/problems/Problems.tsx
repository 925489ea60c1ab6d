// The broker decides what is a problem, how bad it is and how to word it. This only presents its list.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { StatusProblem } from "../api/types";
import { count } from "../lib/format";
import { Badge, type Tone } from "../ui/Badge";
import { Icon } from "../ui/Icon";
import { Card } from "../ui/layout";
import { firstProblems } from "./first";
import { pathOf, subjectOf } from "./subject";

/** More rows would push the rest of the page off the screen. */
const FIRST_PROBLEMS = 5;
const FIRST_NOTICES = 2;

/** Whether it fails `status --check`. */
export const needsAttention = ({ severity }: StatusProblem): boolean => severity !== "notice";

const toneOf = (problem: StatusProblem): Tone =>
  problem.severity === "critical" ? "bad" : needsAttention(problem) ? "warn" : "neutral";

export const ProblemBadge = ({ problem }: { problem: StatusProblem }): VNode => (
  <Badge state={problem.kind} tone={toneOf(problem)} />
);

interface Props {
  problems?: StatusProblem[] | null;
  /** How many the broker has left out. */
  omitted?: number | null;
  /** For a page whose title is the subject of them all. */
  brief?: boolean;
}

export function Problems({ problems, omitted, brief }: Props): VNode {
  const urgent = problems?.filter(needsAttention) ?? [];
  const notices = problems?.filter((problem) => !needsAttention(problem)) ?? [];
  return (
    <>
      <List title="Needs attention" rows={urgent} first={FIRST_PROBLEMS} brief={brief} />
      <List title="Notices" rows={notices} first={FIRST_NOTICES} brief={brief} />
      {!!omitted && (
        <p class="muted">
          And at least {count(omitted)} more, which the <a href="#/subscribers">list of subscribers</a> shows.
        </p>
      )}
    </>
  );
}

function List({
  title,
  rows,
  first,
  brief,
}: {
  title: string;
  rows: StatusProblem[];
  first: number;
  brief?: boolean;
}): VNode | null {
  const [expanded, setExpanded] = useState(false);
  if (!rows.length) return null;
  const content = (
    <>
      {(expanded ? rows : firstProblems(rows, first)).map((problem) => (
        <Row problem={problem} brief={brief} />
      ))}
      {rows.length > first && (
        <footer class="pager">
          <button class="plain link" onClick={() => setExpanded(!expanded)}>
            {expanded ? "Show fewer" : `and ${count(rows.length - first)} more`}
          </button>
        </footer>
      )}
    </>
  );
  if (!brief && rows.some(needsAttention)) return <Card title={title}>{content}</Card>;
  return (
    <section class="card terse" aria-label={title}>
      {content}
    </section>
  );
}

function Row({ problem, brief }: { problem: StatusProblem; brief?: boolean }): VNode {
  const path = pathOf(problem);
  return (
    <a class="problem" href={path && `#${path}`}>
      <ProblemBadge problem={problem} />
      <div>
        {!brief && <strong>{subjectOf(problem)}</strong>}
        <p title={problem.text}>{problem.text}</p>
      </div>
      {path && <Icon name="chevron" />}
    </a>
  );
}
