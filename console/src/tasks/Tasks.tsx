import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { useTaskHistory } from "../api/figures";
import { useGrants } from "../api/grants";
import type { Task } from "../api/parts";
import type { SubscriberDetails } from "../api/types";
import { age, count, NONE } from "../lib/format";
import { useCluster } from "../overview/cluster";
import { ProblemBadge } from "../problems/Problems";
import { Badge } from "../ui/Badge";
import { Card } from "../ui/layout";
import { Empty, Warnings } from "../ui/states";
import { Table, type Column } from "../ui/Table";
import { toBars } from "./bars";
import { taskRows, type TaskRow } from "./rows";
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
        <div class="muted line" title={figures.last_error}>
          {figures.last_error}
        </div>
      )}
    </>
  ),
  sortBy: ({ label }) => label ?? "",
  class: "fill",
};

/** A broker leaves out a figure that it does not know. */
function counter(title: string, read: (task: Task) => number | null | undefined, extraClass = ""): Column<TaskRow> {
  const value = ({ figures }: TaskRow): number | null | undefined => figures && read(figures);
  const cell = (row: TaskRow): string => {
    const jobs = value(row);
    return jobs == null ? NONE : count(jobs);
  };
  return { title, cell, sortBy: (row) => value(row) ?? 0, class: `number dense ${extraClass}` };
}

const meanSeconds = ({ figures }: TaskRow): number =>
  figures ? figures.run_seconds / Math.max(1, figures.finished + figures.failed) : 0;

const FIGURES: Column<TaskRow>[] = [
  counter("Ready", (task) => task.workload?.ready),
  counter("Running", (task) => task.workload?.running, "wide"),
  counter("Waiting", (task) => task.workload?.waiting, "wide"),
  counter("Finished", (task) => task.finished, "wide"),
  counter("Failed", (task) => task.failed),
  counter("Skipped", (task) => task.skipped, "wide"),
  counter("Dead letters", (task) => task.dead_letters, "wide"),
  {
    title: "Mean time",
    cell: (row) => (meanSeconds(row) ? age(meanSeconds(row)) : NONE),
    sortBy: meanSeconds,
    class: "number dense wide",
  },
];

/** The task that `topic` names is listed first, and open. */
export function Tasks({ queue, subscriber, topic }: { queue: string; subscriber: SubscriberDetails; topic?: string }): VNode {
  const { name } = subscriber;
  const [filter, setFilter] = useState("");
  const history = useTaskHistory(queue, name);
  // The broker's clock. The bars move only when new samples arrive.
  const now = useCluster().data?.time_ms;
  const charts = useMemo(() => (history && now ? toBars(history, now) : undefined), [history, !now]);
  const chart: Column<TaskRow> = {
    title: "Activity",
    header: charts && `Last ${count(charts.seconds / 60)} min`,
    cell: ({ label }) => <TaskChart bars={charts?.byTask.get(label)} />,
    class: "dense wide",
  };
  const columns = [NAME, chart, ...FIGURES];
  if (useGrants(queue)("admin"))
    columns.push({ title: "Actions", header: "", cell: (task) => <TaskActions queue={queue} name={name} task={task} /> });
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
        rows={taskRows(subscriber, topic).filter(({ label = "" }) => label.toLowerCase().includes(filter.trim().toLowerCase()))}
        rowKey={({ label }) => label ?? 0}
        columns={columns}
        details={(task) => <TaskDetails queue={queue} name={name} task={task} />}
        startsOpen={(task) => !!topic && task.topic === topic}
        empty={<Empty icon="search" title="No task matches" />}
      />
    </Card>
  );
}
