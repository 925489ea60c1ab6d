import type { ComponentChildren, VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { useTaskHistory } from "../api/figures";
import type { Owner, Task } from "../api/parts";
import { listPath } from "../jobs/listing";
import { PENDING_STATES } from "../jobs/states";
import { age, bothEnds, count, ERROR_CHARS, NONE } from "../lib/format";
import { queryString, subscriberPath } from "../lib/paths";
import { useCluster } from "../overview/cluster";
import { ProblemBadge } from "../problems/Problems";
import { Badge } from "../ui/Badge";
import { Card } from "../ui/layout";
import { Empty, Warnings } from "../ui/states";
import { Table, type Column } from "../ui/Table";
import { toBars } from "./bars";
import type { TaskRow } from "./rows";
import { TaskActions } from "./TaskActions";
import { TaskChart } from "./TaskChart";
import { TaskDetails } from "./TaskDetails";

const NAME: Column<TaskRow> = {
  title: "Task",
  cell: ({ label, problem, isPaused, figures }) => (
    <>
      <div class="toolbar">
        {label === undefined ? <span class="muted">All other tasks</span> : <span class="name task">{label}</span>}
        {problem && <ProblemBadge problem={problem} />}
        {isPaused && <Badge state="paused" />}
      </div>
      {figures?.last_error && (
        <p class="muted job-error" title={figures.last_error}>
          {bothEnds(figures.last_error, ERROR_CHARS / 2)}
        </p>
      )}
    </>
  ),
  sortBy: ({ label }) => label ?? "",
  class: "fill",
};

type Figure = number | null | undefined;

/** A broker leaves out a figure that it does not know. `path` is the list of the task's jobs that the figure counts. */
function counter(title: string, read: (task: Task) => Figure, path: (task?: string) => string, extraClass = ""): Column<TaskRow> {
  const value = ({ figures }: TaskRow): Figure => figures && read(figures);
  const cell = (row: TaskRow): ComponentChildren => {
    const jobs = value(row);
    if (jobs == null) return NONE;
    if (!row.topic) return count(jobs);
    return (
      <a class={jobs ? "figure" : "figure muted"} href={`#${path(row.topic)}`} aria-label={`${title}: ${count(jobs)}`}>
        {count(jobs)}
      </a>
    );
  };
  return { title, cell, sortBy: (row) => value(row) ?? 0, class: `number dense ${extraClass}` };
}

const meanSeconds = ({ figures }: TaskRow): number =>
  figures ? figures.run_seconds / Math.max(1, figures.finished + figures.failed) : 0;

function figureColumns(owner: Owner): Column<TaskRow>[] {
  const list =
    (...states: string[]) =>
    (task?: string) =>
      listPath(owner, { states, task });
  const failures = (task?: string): string => `${subscriberPath(owner.queue, owner.name)}/attempts${queryString({ task })}`;
  return [
    counter(
      "Queued or retrying",
      ({ workload }) => workload && workload.ready + workload.waiting,
      list(...PENDING_STATES),
      "broad",
    ),
    counter("Running", (task) => task.workload?.running, list("running"), "wide"),
    counter("Succeeded", (task) => task.finished, list("succeeded"), "wide"),
    counter("Dead", (task) => task.dead_letters, list("dead")),
    counter("Skipped", (task) => task.skipped, list("skipped"), "wide"),
    counter("Failed attempts", (task) => task.failed, failures, "wide"),
    {
      title: "Mean time",
      cell: (row) => (meanSeconds(row) ? age(meanSeconds(row)) : NONE),
      sortBy: meanSeconds,
      class: "number dense wide",
    },
  ];
}

interface Props {
  owner: Owner;
  rows: TaskRow[];
  /** This task starts open. */
  chosen?: string;
  /** False until the first worker has created the subscriber. */
  exists: boolean;
}

export function Tasks({ owner, rows, chosen, exists }: Props): VNode {
  const [filter, setFilter] = useState("");
  const history = useTaskHistory(exists ? owner : undefined);
  // The broker's clock. The bars move only when new samples arrive.
  const now = useCluster().data?.time_ms;
  const charts = useMemo(() => (history && now ? toBars(history, now) : undefined), [history, !now]);
  const chart: Column<TaskRow> = {
    title: "Activity",
    header: charts && `Last ${count(charts.seconds / 60)} min`,
    cell: ({ label }) => <TaskChart bars={charts?.byTask.get(label)} />,
    class: "dense wide",
  };
  const actions: Column<TaskRow> = { title: "Actions", header: "", cell: (task) => <TaskActions owner={owner} task={task} /> };
  const empty = rows.length ? (
    <Empty icon="search" title="No task matches" />
  ) : (
    <Empty title="No tasks yet">
      <p>Start a worker, and its tasks appear here.</p>
    </Empty>
  );
  const search = (
    <input
      type="search"
      aria-label="Filter tasks"
      placeholder="Filter by name"
      onInput={(event) => setFilter(event.currentTarget.value)}
    />
  );
  return (
    <Card title="Tasks" actions={search}>
      <Warnings items={history?.warnings} />
      <Table
        rows={rows.filter(({ label = "" }) => label.toLowerCase().includes(filter.trim().toLowerCase()))}
        rowKey={({ label }) => label ?? 0}
        columns={[NAME, chart, ...figureColumns(owner), actions]}
        details={(task) => <TaskDetails owner={owner} task={task} />}
        startsOpen={(task) => !!chosen && task.topic === chosen}
        empty={empty}
      />
      {rows.length > 0 && (
        <p class="footnote muted wide">Succeeded, skipped and failed attempts are counted since the brokers started.</p>
      )}
    </Card>
  );
}
