import { useLag } from "../api/figures";
import type { Partition } from "../api/types";
import { bytes, NONE, timeOfId } from "../lib/format";
import { messagePath, queuePath } from "../lib/paths";
import { Badge } from "../ui/Badge";
import { Warnings } from "../ui/states";
import { numberColumn, Table, type Column } from "../ui/Table";
import { Time } from "../ui/Time";
import { lagColumns } from "./lag";

export function Partitions({ queue, rows }: { queue: string; rows: Partition[] }) {
  const lag = useLag(queue);
  const message = (partition: number, id?: string | null) =>
    id ? (
      <a href={`#${messagePath(queue, { partition, id })}`}>
        <Time at={timeOfId(id)} />
      </a>
    ) : (
      NONE
    );
  const columns: Column<Partition>[] = [
    {
      title: "Partition",
      cell: ({ partition }) => (
        <a class="name" href={`#${queuePath(queue)}/messages?partition=${partition}`}>
          {partition}
        </a>
      ),
      sortBy: (row) => row.partition,
    },
    {
      title: "State",
      cell: ({ state, reason }) => (
        <>
          <Badge state={state} />
          {reason && <p class="muted">{reason}</p>}
        </>
      ),
      sortBy: (row) => row.state,
    },
    ...lagColumns<Partition>(lag).slice(0, 1),
    {
      title: "Broker",
      cell: (row) => <span title={row.owner}>{row.owner}</span>,
      sortBy: (row) => row.owner,
      class: "fill wide",
    },
    { title: "Oldest message", cell: (row) => message(row.partition, row.first_id), class: "wide" },
    { title: "Newest message", cell: (row) => message(row.partition, row.last_id), class: "wide" },
    numberColumn("Messages", (row) => row.messages),
    numberColumn("Size", (row) => row.bytes, bytes, "wide"),
  ];
  return (
    <div class="card">
      <Warnings items={lag?.warnings} />
      <Table rows={rows} rowKey={(row) => row.partition} columns={columns} />
    </div>
  );
}
