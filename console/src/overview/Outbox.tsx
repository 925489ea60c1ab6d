import type { OutboxBacklog } from "../api/types";
import { age, count, NONE } from "../lib/format";
import { Card, Chips } from "../ui/layout";
import { numberColumn, Table, type Column } from "../ui/Table";

const COLUMNS: Column<OutboxBacklog>[] = [
  // Not a link, because the queue may not exist.
  { title: "Queue", cell: ({ queue }) => <Chips items={[queue]} />, sortBy: ({ queue }) => queue },
  { title: "Database", cell: ({ database }) => <Chips items={[database]} />, class: "wide" },
  numberColumn("Waiting", (row) => row.waiting),
  numberColumn(
    "Oldest",
    (row) => row.oldest_seconds,
    (seconds) => (seconds ? age(seconds) : NONE),
    "wide",
  ),
  numberColumn("Failed", (row) => row.failed, count, "wide"),
  {
    title: "Cause",
    cell: ({ cause }) => (
      <p class="muted" title={cause ?? undefined}>
        {cause}
      </p>
    ),
    class: "fill",
  },
];

export const Outbox = ({ rows }: { rows: OutboxBacklog[] }) => (
  <Card title="Outbox">
    <Table rows={rows} rowKey={({ database, queue }) => `${database} ${queue}`} columns={COLUMNS} />
  </Card>
);
