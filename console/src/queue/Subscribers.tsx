import { useGrants } from "../api/grants";
import type { Subscription } from "../api/types";
import { age, count, NONE } from "../lib/format";
import { subscriberPath } from "../lib/paths";
import { diagnose, lagText } from "../subscriber/diagnosis";
import { AddSubscriber } from "../subscriber/SubscriberForms";
import { Badge } from "../ui/Badge";
import { Card } from "../ui/layout";
import { openDialog } from "../ui/overlays";
import { Empty } from "../ui/states";
import { numberColumn, Table, type Column } from "../ui/Table";

export function Subscribers({
  queue,
  rows,
  deadLetters,
}: {
  queue: string;
  rows: Subscription[];
  deadLetters: Map<string, number>;
}) {
  const columns: Column<Subscription>[] = [
    {
      title: "Subscriber",
      cell: ({ name }) => (
        <a class="name" href={`#${subscriberPath(queue, name)}`} title={name}>
          {name}
        </a>
      ),
      sortBy: ({ name }) => name,
    },
    { title: "State", cell: ({ state }) => <Badge state={state} />, sortBy: ({ state }) => state },
    { title: "Lag", cell: lagText, sortBy: (row) => row.lag_messages, class: "number" },
    numberColumn(
      "Oldest",
      (row) => row.lag_seconds,
      (seconds) => (seconds ? age(seconds) : NONE),
      "wide",
    ),
    numberColumn("Delivered", (row) => row.delivered, count, "wide"),
    numberColumn("Dead letters", (row) => deadLetters.get(row.name) ?? 0, count, "wide"),
    {
      title: "Note",
      cell: (row) => (
        <span class="muted" title={diagnose(row)}>
          {diagnose(row)}
        </span>
      ),
      class: "fill wide",
    },
  ];
  const add = useGrants(queue)("admin") && (
    <button onClick={() => openDialog(<AddSubscriber queue={queue} />)}>Add subscriber</button>
  );
  const empty = (
    <Empty title="No subscribers">
      <p>A subscriber has this queue's messages pushed to its Thrift server or webhook.</p>
    </Empty>
  );
  return (
    <Card title="Subscribers" actions={add}>
      <Table rows={rows} rowKey={({ name }) => name} columns={columns} empty={empty} />
    </Card>
  );
}
