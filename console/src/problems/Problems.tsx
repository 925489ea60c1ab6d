// The broker decides what is a problem, how bad it is and how to word it. This only presents its list.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { StatusProblem } from "../api/types";
import { count } from "../lib/format";
import { Badge, type Tone } from "../ui/Badge";
import { Icon } from "../ui/Icon";
import { Card } from "../ui/layout";
import { firstProblems } from "./first";
import { toIncidents, type Incident } from "./incidents";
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
  const incidents = toIncidents(problems ?? []);
  const urgent = incidents.filter(needsAttention);
  const notices = incidents.filter((incident) => !needsAttention(incident));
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

function List({ title, rows, first, brief }: { title: string; rows: Incident[]; first: number; brief?: boolean }): VNode | null {
  const [expanded, setExpanded] = useState(false);
  if (!rows.length) return null;
  const content = (
    <>
      {(expanded ? rows : firstProblems(rows, first)).map((incident) => (
        <Row key={keyOf(incident, rows)} incident={incident} brief={brief} />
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

/** An open row stays open while its text changes and other problems come and go. */
function keyOf(incident: Incident, rows: Incident[]): string {
  const nameOf = (row: Incident): string => `${row.kind} ${subjectOf(row)}`;
  const name = nameOf(incident);
  return `${name} ${rows.filter((row) => nameOf(row) === name).indexOf(incident)}`;
}

function Row({ incident, brief }: { incident: Incident; brief?: boolean }): VNode {
  const [open, setOpen] = useState(false);
  return (
    <div class={open ? "incident open" : "incident"}>
      <Line problem={incident} brief={brief} />
      <button class="plain" aria-label="More about this problem" aria-expanded={open} onClick={() => setOpen(!open)}>
        {incident.effects.length > 0 && <span class="count">+{incident.effects.length}</span>}
        <Icon name="chevron" />
      </button>
      {open && incident.effects.map((effect) => <Line problem={effect} brief />)}
    </div>
  );
}

function Line({ problem, brief }: { problem: StatusProblem; brief?: boolean }): VNode {
  const path = pathOf(problem);
  return (
    <a class="problem" href={path && `#${path}`}>
      <ProblemBadge problem={problem} />
      <div>
        {!brief && <strong>{subjectOf(problem)}</strong>} <p>{problem.text}</p>
      </div>
    </a>
  );
}
