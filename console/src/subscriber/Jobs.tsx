import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { useGrants } from "../api/grants";
import { useResource } from "../api/resource";
import type { Job, Jobs as JobLists } from "../api/types";
import { age, count, NONE } from "../lib/format";
import { messagePath, queryString, queuePath, subscriberPath } from "../lib/paths";
import { refOf } from "../messages/content";
import { TopicField, type TopicFilter } from "../tasks/TopicField";
import { Badge } from "../ui/Badge";
import { Card } from "../ui/layout";
import { SearchForm } from "../ui/SearchForm";
import { Empty, Loaded, Warnings } from "../ui/states";
import { Table, type Column } from "../ui/Table";
import { RunNowButton, StopButton } from "./JobActions";

/** Two pages of each table, which is little enough to poll. */
const LIMIT = 100;

const jobColumn = (queue: string): Column<Job> => ({
  title: "Job",
  cell: (job) => (
    <>
      <div class="toolbar">
        <span class="name task">{job.topic}</span>
        <a href={`#${messagePath(queue, job)}`}>{job.id}</a>
        {job.messages > 1 && <span class="muted">and {count(job.messages - 1)} more</span>}
      </div>
      {job.arguments && (
        <code class="line" title={job.arguments}>
          {job.arguments}
        </code>
      )}
      {job.error && (
        <div class="muted line" title={job.error}>
          {job.error}
        </div>
      )}
    </>
  ),
  class: "fill",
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

const KEY: Column<Job> = { title: "Key", cell: ({ key }) => clipped(key), class: "wide brief" };

const RUNNING: Column<Job>[] = [
  KEY,
  { title: "Worker", cell: ({ worker }) => clipped(worker), class: "wide" },
  { title: "Attempt", cell: ({ attempt }) => count(attempt), class: "number wide" },
  { title: "Running for", cell: ({ running_ms }) => (running_ms == null ? NONE : age(running_ms / 1000)), class: "number" },
];

const WAITING: Column<Job>[] = [
  KEY,
  { title: "Reason", cell: ({ reason }) => reason && <Badge state={reason} />, class: "wide" },
  { title: "Next attempt", cell: ({ attempt }) => count(attempt), class: "number wide" },
  { title: "Due", cell: dueCell, class: "number" },
];

export function Jobs({ queue, name, topic, tasks }: TopicFilter & { queue: string; name: string }): VNode {
  const [filter, setFilter] = useState(topic);
  return (
    <>
      <div class="card">
        <SearchForm search={(values) => setFilter(values.raw("topic"))}>
          <TopicField topic={topic} tasks={tasks} />
        </SearchForm>
      </div>
      <Lists queue={queue} name={name} topic={filter} />
    </>
  );
}

function Lists({ queue, name, topic }: { queue: string; name: string; topic?: string }): VNode {
  const jobs = useResource<JobLists>(`${subscriberPath(queue, name)}/jobs${queryString({ topic, limit: LIMIT })}`);
  const buttons = ({ partition, id, due_at }: Job): VNode => (
    <div class="row-actions">
      {due_at && Date.parse(due_at) > Date.now() && <RunNowButton queue={queue} name={name} partition={partition} id={id} />}
      <StopButton queue={queue} name={name} partition={partition} id={id} />
    </div>
  );
  const actions = useGrants(queue)("admin") ? [{ title: "Actions", header: "", cell: buttons }] : [];
  const table = (rows: Job[], columns: Column<Job>[], empty: string): VNode => (
    <Table rows={rows} rowKey={refOf} columns={[jobColumn(queue), ...columns, ...actions]} empty={<Empty title={empty} />} />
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
            Jobs that have not been tried yet are not listed. Those that were put with a delay are among the queue's{" "}
            <a href={`#${queuePath(queue)}/delayed`}>delayed messages</a>.
          </p>
        </>
      )}
    </Loaded>
  );
}
