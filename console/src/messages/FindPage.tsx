import type { VNode } from "preact";
import { useLayoutEffect, useState } from "preact/hooks";
import { hasStatus } from "../api/client";
import { useGrants } from "../api/grants";
import { POLL_MS, useLoader, useResource } from "../api/resource";
import type { Explanation } from "../api/types";
import { NONE } from "../lib/format";
import { jobPagePath, messagePath, queuePath } from "../lib/paths";
import { Redirect } from "../lib/router";
import { useTaskSubscriber } from "../tasks/subscribers";
import { Badge } from "../ui/Badge";
import { Card, Chips, Facts, PageHeader } from "../ui/layout";
import { Empty, Loaded, Loading, Restricted, Warnings } from "../ui/states";
import { Table, type Column } from "../ui/Table";
import { Time } from "../ui/Time";
import { outcomeOf } from "./Deliveries";
import { FindJob } from "./FindJob";
import { locate } from "./locate";
import { parseReference } from "./reference";
import { searchJob } from "./search";

/** Leads to the page of the job that `text` names, or shows why it cannot. */
export const FindPage = ({ queue, text }: { queue: string; text: string }): VNode => (
  <>
    <PageHeader
      title="Find a job"
      parents={[
        ["Queues", "/queues"],
        [queue, queuePath(queue)],
      ]}
    >
      <FindJob queue={queue} initial={parseReference(text) && text} />
    </PageHeader>
    <Result queue={queue} text={text} />
  </>
);

function Result({ queue, text }: { queue: string; text: string }): VNode {
  const reference = parseReference(text);
  if (!reference)
    return (
      <Empty icon="search" title="Not an id or a handle">
        <code>{text}</code>
        <p>
          Enter a job id such as <code>2-1767225600000-0</code>, a message id such as <code>1767225600000:0</code>, a partition
          and an id such as <code>2/1767225600000:0</code>, the 32-digit handle of a delayed put, or the id of a Django task
          result, which starts with <code>hq-any-</code>.
        </p>
      </Empty>
    );
  if ("invented" in reference)
    return (
      <Restricted action="consume" queue={queue}>
        <ByInventedId queue={queue} id={reference.invented} />
      </Restricted>
    );
  if ("handle" in reference) return <ByHandle queue={queue} handle={reference.handle} />;
  const { partition, id } = reference;
  return partition === undefined ? <ById queue={queue} id={id} /> : <Redirect to={messagePath(queue, { partition, id })} />;
}

function ByHandle({ queue, handle }: { queue: string; handle: string }): VNode {
  // The broker searches the partition for a put that is no longer pending, so that answer is not polled.
  const [isSettled, setSettled] = useState(false);
  const explanation = useResource<Explanation>(`${queuePath(queue)}/delayed/${handle}/explain`, isSettled ? null : POLL_MS);
  const state = explanation.data?.state;
  // A stored Django job may have an id without a prefix, which looks like a handle of another queue.
  const mayBeId = useGrants(queue)("consume") && hasStatus(explanation.error, 404);
  useLayoutEffect(() => setSettled(mayBeId || (!!state && state !== "delayed")), [state, mayBeId]);
  const name = useTaskSubscriber(queue);
  if (mayBeId) return <ByInventedId queue={queue} id={handle} />;
  if (name === undefined) return <Loading />;
  if (name && explanation.data && !explanation.data.id) return <Redirect to={jobPagePath({ queue, name }, handle)} />;
  const pending = (put: Explanation): VNode => (
    <Card title="Delayed put" actions={<a href={`#${queuePath(queue)}/delayed`}>Open delayed messages</a>}>
      <Facts
        items={[
          ["Job id", <code>{handle}</code>],
          ["State", <Badge state={outcomeOf(put)} />],
          put.deliver_at ? ["Due", <Time at={put.deliver_at} />] : ["Details", put.text],
        ]}
      />
    </Card>
  );
  return (
    <Loaded from={explanation}>{(found) => (found.id ? <Redirect to={messagePath(queue, found)} /> : pending(found))}</Loaded>
  );
}

const NotFound = ({ warnings }: { warnings: string[] }): VNode => (
  <Empty icon="search" title={warnings.length ? "The search is incomplete" : "No job has this id"} />
);

function ByInventedId({ queue, id }: { queue: string; id: string }): VNode {
  const { data } = useLoader(`${queue} ${id}`, (signal) => searchJob(queue, id, signal), null);
  if (!data)
    return (
      <Empty icon="search" title="Searching">
        <p>The newest jobs are read first. An old job in a large queue takes a while.</p>
        <span class="spinner" />
      </Empty>
    );
  const { place, warnings } = data;
  if (!place)
    return (
      <>
        <Warnings items={warnings} />
        <NotFound warnings={warnings} />
      </>
    );
  return "handle" in place ? <ByHandle queue={queue} handle={place.handle} /> : <Redirect to={messagePath(queue, place)} />;
}

function ById({ queue, id }: { queue: string; id: string }): VNode {
  const located = useLoader(`${queue} ${id}`, (signal) => locate(queue, id, signal), null);
  const columns: Column<Explanation>[] = [
    { title: "Job", cell: (row) => <a href={`#${messagePath(queue, row)}`}>{`${row.partition}/${row.id}`}</a> },
    { title: "Topic", cell: ({ topic }) => <Chips items={topic ? [topic] : []} empty={NONE} /> },
    { title: "State", cell: ({ state }) => <Badge state={state} />, class: "wide" },
    { title: "Details", cell: (row) => row.state !== "stored" && <span class="muted">{row.text}</span>, class: "fill wide" },
  ];
  return (
    <Loaded from={located}>
      {({ matches, warnings }) => {
        const [first] = matches;
        if (first && matches.length === 1 && !warnings.length) return <Redirect to={messagePath(queue, first)} />;
        return (
          <Card title="Partitions with this id">
            <Warnings items={warnings} />
            <Table rows={matches} rowKey={(row) => row.partition} columns={columns} empty={<NotFound warnings={warnings} />} />
          </Card>
        );
      }}
    </Loaded>
  );
}
