import { useState } from "preact/hooks";
import { useGrants } from "../api/grants";
import { age, count, NONE, rate } from "../lib/format";
import { queuePath } from "../lib/paths";
import { ProblemBadge } from "../problems/Problems";
import { CreateQueue } from "../queue/QueueForms";
import { totalLagText } from "../subscriber/lag";
import { Badge } from "../ui/Badge";
import { COLORS, Sparkline } from "../ui/Chart";
import { Icon } from "../ui/Icon";
import { Card, PageHeader } from "../ui/layout";
import { openDialog } from "../ui/overlays";
import { Empty, Loaded } from "../ui/states";
import { numberColumn, Table, type Column } from "../ui/Table";
import { matching, useCluster, type QueueRow } from "./cluster";
import { PublishOnlyQueues } from "./PublishOnlyQueues";

const rateColumn = (title: string, field: "published" | "delivered", color: string): Column<QueueRow> => ({
  title,
  cell: ({ traffic }) => (
    <>
      {rate(traffic.at(-1)?.[field])}
      <Sparkline values={traffic.map((sample) => sample[field])} color={color} />
    </>
  ),
  sortBy: ({ traffic }) => traffic.at(-1)?.[field] ?? 0,
  class: "number wide",
});

const stateOf = ({ state }: QueueRow): string => (state === "enabled" ? "healthy" : state);

const COLUMNS: Column<QueueRow>[] = [
  {
    title: "Queue",
    cell: ({ name }) => (
      <a class="name" href={`#${queuePath(name)}`} title={name}>
        {name}
      </a>
    ),
    sortBy: ({ name }) => name,
  },
  {
    title: "Health",
    cell: (queue) => (queue.worstProblem ? <ProblemBadge problem={queue.worstProblem} /> : <Badge state={stateOf(queue)} />),
    sortBy: (queue) => queue.worstProblem?.kind ?? stateOf(queue),
  },
  numberColumn("Partitions", (queue) => queue.partitions, count, "wide"),
  numberColumn("Subscribers", (queue) => queue.subscriptions, count, "wide"),
  rateColumn("Published", "published", COLORS.blue),
  rateColumn("Delivered", "delivered", COLORS.green),
  {
    ...numberColumn("Lag", (queue: QueueRow) => queue.lag_messages),
    cell: (queue) => (
      <>
        {totalLagText([queue])}
        <Sparkline values={queue.traffic.map(({ lag }) => lag)} color={COLORS.amber} />
      </>
    ),
  },
  numberColumn(
    "Oldest",
    (queue) => queue.lag_seconds,
    (seconds) => (seconds ? age(seconds) : NONE),
    "wide",
  ),
];

export const CreateQueueButton = () =>
  useGrants()("admin") ? (
    <button class="primary" onClick={() => openDialog(<CreateQueue />)}>
      <Icon name="plus" />
      Create queue
    </button>
  ) : null;

export function QueueList({ title, queues }: { title: string; queues: QueueRow[] }) {
  const [filter, setFilter] = useState("");
  const advice = useGrants()("admin") ? (
    <p>
      Create one above, or run <code>hqueue create orders --partitions 4 --ttl 7d</code>.
    </p>
  ) : (
    <p>Only queues that your token may monitor are listed.</p>
  );
  const search = (
    <input
      type="search"
      aria-label="Filter queues"
      placeholder="Filter by name"
      onInput={(event) => setFilter(event.currentTarget.value)}
    />
  );
  const empty = queues.length ? <Empty icon="search" title="No queue matches" /> : <Empty title="No queues yet">{advice}</Empty>;
  return (
    <Card title={title} actions={search}>
      <Table rows={matching(queues, filter)} rowKey={({ name }) => name} columns={COLUMNS} empty={empty} />
    </Card>
  );
}

export function QueuesPage() {
  const cluster = useCluster();
  const may = useGrants();
  return (
    <>
      <PageHeader title="Queues">
        <CreateQueueButton />
      </PageHeader>
      {may("monitor") && <Loaded from={cluster}>{({ queues }) => <QueueList title="All queues" queues={queues} />}</Loaded>}
      <PublishOnlyQueues />
    </>
  );
}
