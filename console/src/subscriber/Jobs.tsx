import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { useGrants } from "../api/grants";
import { POLL_MS, refresh, useResource } from "../api/resource";
import type { Job, Jobs as JobLists } from "../api/types";
import type { FormValues } from "../lib/form";
import { age, count, NONE, plural } from "../lib/format";
import { messagePath, queryString, queuePath, subscriberPath } from "../lib/paths";
import { refOf } from "../messages/content";
import { TopicField } from "../tasks/TopicField";
import { Badge } from "../ui/Badge";
import { Field } from "../ui/Field";
import { Card } from "../ui/layout";
import { SearchForm } from "../ui/SearchForm";
import { Empty, Loaded, Warnings } from "../ui/states";
import { Table, type Column } from "../ui/Table";
import { RunNowButton, StopButton } from "./JobActions";
import { describeSelector, selectsSome, type Selector } from "./selector";
import { SetAsideButton } from "./SetAside";

/** Two pages of each table, which is little enough to poll. */
const LIMIT = 100;
/** The broker reads the whole backlog to answer for a task or a key. */
const SELECTION_POLL_MS = 30_000;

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

export function Jobs({ queue, name, topic }: { queue: string; name: string; topic?: string }): VNode {
  const [selector, setSelector] = useState<Selector>({ topic });
  const mayConsume = useGrants(queue)("consume");
  const search = (values: FormValues): void => {
    // To the broker, an empty key selects the jobs that have none.
    const wanted = { topic: values.raw("topic") || undefined, key: values.raw("key") || undefined };
    if (queryString(wanted) === queryString(selector)) refresh();
    else setSelector(wanted);
  };
  return (
    <>
      <div class="card">
        <SearchForm search={search}>
          <TopicField topic={topic} />
          {mayConsume && <Field label="Key" name="key" exact="name" placeholder="Any" />}
        </SearchForm>
      </div>
      <Lists queue={queue} name={name} selector={selector} />
    </>
  );
}

function Lists({ queue, name, selector }: { queue: string; name: string; selector: Selector }): VNode {
  const path = `${subscriberPath(queue, name)}/jobs${queryString({ ...selector, limit: LIMIT })}`;
  const jobs = useResource<JobLists>(path, selectsSome(selector) ? SELECTION_POLL_MS : POLL_MS);
  const isAdmin = useGrants(queue)("admin");
  const buttons = ({ partition, id, due_at }: Job): VNode => (
    <div class="row-actions">
      {due_at && Date.parse(due_at) > Date.now() && <RunNowButton queue={queue} name={name} partition={partition} id={id} />}
      <StopButton queue={queue} name={name} partition={partition} id={id} />
    </div>
  );
  const actions = isAdmin ? [{ title: "Actions", header: "", cell: buttons }] : [];
  const table = (rows: Job[], columns: Column<Job>[], empty: string): VNode => (
    <Table rows={rows} rowKey={refOf} columns={[jobColumn(queue), ...columns, ...actions]} empty={<Empty title={empty} />} />
  );
  return (
    <Loaded from={jobs}>
      {({ running, waiting, queued, more_running, more_waiting, more_queued, matching, matching_exact, warnings }) => (
        <>
          <Warnings items={warnings} />
          {matching != null && (
            <div class="toolbar">
              <strong>
                {matching_exact === false && "At least "}
                {plural(matching, "unfinished job")} {describeSelector(selector)}
              </strong>
              {isAdmin && <SetAsideButton queue={queue} name={name} selector={selector} />}
            </div>
          )}
          <Card title="Running" actions={more_running && <span class="muted">Only the {LIMIT} that have run longest</span>}>
            {table(running, RUNNING, "No job is running")}
          </Card>
          <Card title="Waiting" actions={more_waiting && <span class="muted">Only the {LIMIT} that are due first</span>}>
            {table(waiting, WAITING, "No job waits for another attempt")}
          </Card>
          {queued && (
            <Card title="Queued" actions={more_queued && <span class="muted">Only the oldest {count(queued.length)}</span>}>
              {table(queued, [KEY], "No job waits for its first attempt")}
            </Card>
          )}
          <p class="muted">
            {!selectsSome(selector) && "Jobs that have not been tried yet are listed only in a search. "}
            Jobs that were put with a delay are among the queue's <a href={`#${queuePath(queue)}/delayed`}>delayed messages</a>.
          </p>
        </>
      )}
    </Loaded>
  );
}
