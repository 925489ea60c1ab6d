import { useState } from "preact/hooks";
import { usePages } from "../api/pages";
import type { Attempt, Attempts as AttemptList } from "../api/types";
import type { FormValues } from "../lib/form";
import { age, count, NONE } from "../lib/format";
import { messagePath, queryString, subscriberPath, type Query } from "../lib/paths";
import { storedJobId } from "../messages/reference";
import { TopicField, topicLabel, type TopicFilter } from "../tasks/TopicField";
import { Badge } from "../ui/Badge";
import { Field } from "../ui/Field";
import { Chips, Facts } from "../ui/layout";
import { SearchForm } from "../ui/SearchForm";
import { Empty, Loaded, Warnings } from "../ui/states";
import { Table, type Column } from "../ui/Table";
import { Time } from "../ui/Time";
import { Trace } from "../ui/Trace";

const ATTEMPTS_POLL_MS = 5000;
const OUTCOMES = Object.entries({
  "": "Any",
  delivered: "Delivered",
  failed: "Failed",
  rejected: "Rejected",
  busy: "Busy",
  cut_off: "Cut off",
});

const keyOf = ({ at, partition, id, attempt, outcome }: Attempt) => [at, partition, id, attempt, outcome].join();

const details = (row: Attempt) => (
  <>
    <Facts
      items={[
        ["Time", <Time at={row.at} />],
        ["Endpoint", <code>{row.endpoint}</code>],
        ["Job id", <code class="job-id">{row.job_id ?? storedJobId(row)}</code>],
        ["Partition", row.partition],
        ["Topic", row.topic ? <code>{row.topic}</code> : NONE],
        ["Messages", count(row.messages)],
        ["Attempt", row.redelivery ? "Sent again by an operator" : row.attempt || "Not counted"],
        ["webhook-id", row.webhook_id ? <code>{row.webhook_id}</code> : NONE],
        ["Error", row.error ? <code>{row.error}</code> : NONE],
      ]}
    />
    {row.trace && <Trace text={row.trace} open />}
  </>
);

const readFilter = (values: FormValues): Query => ({
  id: values.text("message"),
  topic: values.raw("topic"),
  outcome: values.text("outcome"),
});

export function Attempts({ queue, name, topic, tasks }: TopicFilter & { queue: string; name: string }) {
  const [filter, setFilter] = useState<Query>({ topic });
  const list = usePages<AttemptList>(
    `${subscriberPath(queue, name)}/attempts`,
    filter,
    ({ attempts }) => attempts,
    ATTEMPTS_POLL_MS,
  );
  const nothing = queryString(filter) ? "No attempt matches" : "No attempts";
  const columns: Column<Attempt>[] = [
    { title: "Time", cell: ({ at }) => <Time at={at} />, class: "wide" },
    { title: "Message", cell: (row) => <a href={`#${messagePath(queue, row)}`}>{row.id}</a> },
    { title: topicLabel(tasks), cell: ({ topic }) => <Chips items={topic ? [topic] : []} empty={NONE} />, class: "wide" },
    { title: "Outcome", cell: ({ outcome }) => <Badge state={outcome} /> },
    { title: "Status", cell: ({ status }) => status ?? NONE, class: "number wide" },
    { title: "Duration", cell: (row) => age(row.duration_ms / 1000), class: "number wide" },
    { title: "Endpoint or error", cell: (row) => <span class="muted">{row.error ?? row.endpoint}</span>, class: "fill wide" },
  ];
  return (
    <div class="card">
      <SearchForm search={(values) => setFilter(readFilter(values))}>
        <Field label="Message" name="message" placeholder="A job id, message id or webhook-id" />
        <TopicField topic={topic} tasks={tasks} />
        <Field label="Outcome" name="outcome" choices={OUTCOMES} />
      </SearchForm>
      <Loaded from={list}>
        {({ attempts, more, warnings }) => (
          <>
            <Warnings items={warnings} />
            {more && !list.next && <p class="caption muted">These are the newest attempts. Search to find older ones.</p>}
            <Table
              rows={attempts}
              rowKey={keyOf}
              columns={columns}
              details={details}
              paging={list}
              empty={<Empty title={list.next ? "No match so far" : nothing} />}
            />
          </>
        )}
      </Loaded>
    </div>
  );
}
