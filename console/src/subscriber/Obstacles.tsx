import { useGrants } from "../api/grants";
import type { BlockedPartition, KeyStatus } from "../api/types";
import { age, count, NONE } from "../lib/format";
import { messagePath } from "../lib/paths";
import { Badge } from "../ui/Badge";
import { Card, Chips } from "../ui/layout";
import { openDialog } from "../ui/overlays";
import { numberColumn, Table, type Column } from "../ui/Table";
import { SkipMessage } from "./Skip";

export function BlockedPartitions({ queue, name, rows }: { queue: string; name: string; rows: BlockedPartition[] }) {
  const message = (row: BlockedPartition) => (
    <>
      <a href={`#${messagePath(queue, row)}`}>{row.id}</a>
      {row.messages > 1 && ` and ${count(row.messages - 1)} more`}
      <p class="muted" title={row.cause}>
        {row.cause}
      </p>
    </>
  );
  const columns: Column<BlockedPartition>[] = [
    { title: "Partition", cell: (row) => row.partition },
    { title: "Message and cause", cell: message, class: "fill" },
    numberColumn("Attempts", (row) => row.attempts, count, "wide"),
  ];
  const skip = (row: BlockedPartition) => (
    <button onClick={() => openDialog(<SkipMessage queue={queue} name={name} {...row} />)}>Skip message</button>
  );
  if (useGrants(queue)("admin")) columns.push({ title: "Actions", header: "", cell: skip });
  return (
    <Card title="Blocked partitions">
      <Table rows={rows} rowKey={(row) => row.partition} columns={columns} />
    </Card>
  );
}

const KEY_COLUMNS: Column<KeyStatus>[] = [
  { title: "Key", cell: ({ key }) => <Chips items={key ? [key] : []} empty="No key" />, class: "fill" },
  { title: "Backlog", cell: (row) => count(row.backlog) + (row.backlog_exact ? "" : "+"), class: "number" },
  { title: "Held back", cell: ({ held }) => (held ? <Badge state={held} /> : NONE) },
  { title: "Next in", cell: ({ wait_ms }) => (wait_ms ? age(wait_ms / 1000) : NONE), class: "number wide" },
];

/** Rows are identified by position, because every key reads "(hidden)" without a grant to consume. */
export const Keys = ({ rows }: { rows: KeyStatus[] }) => (
  <Card title="Keys with a backlog">
    <Table rows={rows} rowKey={(row) => rows.indexOf(row)} columns={KEY_COLUMNS} />
  </Card>
);
