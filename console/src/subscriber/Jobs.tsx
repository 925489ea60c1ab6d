import type { VNode } from "preact";
import { useResource } from "../api/resource";
import type { Job, Jobs as JobLists } from "../api/types";
import { age, count, NONE } from "../lib/format";
import { messagePath, queuePath, subscriberPath } from "../lib/paths";
import { refOf } from "../messages/content";
import { Badge } from "../ui/Badge";
import { Card, Chips } from "../ui/layout";
import { Empty, Loaded, Warnings } from "../ui/states";
import { Table, type Column } from "../ui/Table";

/** Two pages of each table, which is little enough to poll. */
const LIMIT = 100;

const jobColumn = (queue: string): Column<Job> => ({
  title: "Job",
  cell: (job) => (
    <span class="lines">
      <a href={`#${messagePath(queue, job)}`}>{job.id}</a>
      {job.messages > 1 && <span class="muted">and {count(job.messages - 1)} more</span>}
      <span class="narrow">{clipped(job.topic)}</span>
    </span>
  ),
});

const clipped = (text?: string | null): VNode => (
  <code class="clipped" title={text ?? undefined}>
    {text ?? NONE}
  </code>
);

function dueCell({ due_at }: Job): VNode {
  if (!due_at) return <>{NONE}</>;
  const seconds = (Date.parse(due_at) - Date.now()) / 1000;
  return (
    <time dateTime={due_at} title={due_at}>
      {seconds > 0 ? `in ${age(seconds)}` : "now"}
    </time>
  );
}

const COMMON: Column<Job>[] = [
  { title: "Topic", cell: ({ topic }) => <Chips items={topic ? [topic] : []} empty={NONE} />, class: "wide" },
  { title: "Key", cell: ({ key }) => clipped(key), class: "wide brief" },
];

const RUNNING: Column<Job>[] = [
  ...COMMON,
  { title: "Worker", cell: ({ worker }) => <code title={worker ?? undefined}>{worker ?? NONE}</code>, class: "fill wide" },
  { title: "Attempt", cell: ({ attempt }) => count(attempt), class: "number" },
  { title: "Running for", cell: ({ running_ms }) => (running_ms == null ? NONE : age(running_ms / 1000)), class: "number" },
];

const errorCell = ({ error }: Job): VNode => (
  <span class="muted" title={error ?? undefined}>
    {error}
  </span>
);

const WAITING: Column<Job>[] = [
  ...COMMON,
  { title: "Reason", cell: ({ reason }) => reason && <Badge state={reason} /> },
  { title: "Error", cell: errorCell, class: "fill wide" },
  { title: "Next attempt", cell: ({ attempt }) => count(attempt), class: "number wide" },
  { title: "Due", cell: dueCell, class: "number" },
];

export function Jobs({ queue, name }: { queue: string; name: string }): VNode {
  const jobs = useResource<JobLists>(`${subscriberPath(queue, name)}/jobs?limit=${LIMIT}`);
  const table = (rows: Job[], columns: Column<Job>[], empty: string): VNode => (
    <Table rows={rows} rowKey={refOf} columns={[jobColumn(queue), ...columns]} empty={<Empty title={empty} />} />
  );
  return (
    <Loaded from={jobs}>
      {({ running, waiting, more_running, more_waiting, warnings }) => (
        <>
          <Warnings items={warnings} />
          <Card title="Running" actions={more_running && <span class="muted">Only the {LIMIT} that have run longest</span>}>
            {table(running, RUNNING, "No job is running")}
          </Card>
          <Card title="Waiting" actions={more_waiting && <span class="muted">Only the {LIMIT} that are due first</span>}>
            {table(waiting, WAITING, "No job waits for another attempt")}
          </Card>
          <p class="muted">
            Jobs that have not been tried yet count as lag. Those that were put with a delay are among the queue's{" "}
            <a href={`#${queuePath(queue)}/delayed`}>delayed messages</a>.
          </p>
        </>
      )}
    </Loaded>
  );
}
