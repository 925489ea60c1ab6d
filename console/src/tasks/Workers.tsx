import type { VNode } from "preact";
import type { Worker } from "../api/parts";
import { age, count, NONE } from "../lib/format";
import { Card, Chips } from "../ui/layout";
import { Empty } from "../ui/states";
import { Table, type Column } from "../ui/Table";

const COLUMNS: Column<Worker>[] = [
  { title: "Worker", cell: ({ name }) => <code title={name}>{name}</code>, sortBy: ({ name }) => name, class: "fill" },
  { title: "Tasks", cell: ({ tasks }) => (tasks ? count(tasks.length) : "All"), class: "number" },
  {
    title: "Slots in use",
    cell: ({ running, slots }) => `${count(running)} of ${count(slots)}`,
    sortBy: ({ running }) => running,
    class: "number",
  },
  { title: "Full for", cell: ({ full_seconds }) => (full_seconds ? age(full_seconds) : NONE), class: "number wide" },
];

const details = ({ tasks }: Worker): VNode => (
  <div class="detail">
    <Chips items={tasks ?? []} empty={tasks ? "It has no tasks." : "It takes every topic."} />
  </div>
);

export const Workers = ({ rows }: { rows: Worker[] }): VNode => (
  <Card title="Workers">
    <Table
      rows={rows}
      rowKey={({ name }) => name}
      columns={COLUMNS}
      details={details}
      empty={<Empty title="No worker is attached" />}
    />
  </Card>
);
