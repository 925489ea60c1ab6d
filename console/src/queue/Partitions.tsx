import type { Partition } from "../api/types";
import { bytes, NONE, timeOfId } from "../lib/format";
import { messagePath, queuePath } from "../lib/paths";
import { Badge } from "../ui/Badge";
import { numberColumn, Table, type Column } from "../ui/Table";
import { Time } from "../ui/Time";

export function Partitions({ queue, rows }: { queue: string; rows: Partition[] }) {
  const message = (partition: number, id: string | null) =>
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
    { title: "Broker", cell: (row) => row.owner, sortBy: (row) => row.owner, class: "wide" },
    { title: "Oldest message", cell: (row) => message(row.partition, row.first_id), class: "wide" },
    { title: "Newest message", cell: (row) => message(row.partition, row.last_id), class: "wide" },
    numberColumn("Messages", (row) => row.messages),
    numberColumn("Size", (row) => row.bytes, bytes),
  ];
  return (
    <div class="card">
      <Table rows={rows} rowKey={(row) => row.partition} columns={columns} />
    </div>
  );
}
