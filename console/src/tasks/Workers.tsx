import type { VNode } from "preact";
import type { Worker } from "../api/parts";
import { age, count, NONE } from "../lib/format";
import { Card, Chips } from "../ui/layout";
import { Empty } from "../ui/states";
import { Table, type Column } from "../ui/Table";
import type { Process } from "./processes";

const slotsInUse = ({ running, slots }: Process | Worker): string => `${count(running)} of ${count(slots)}`;

function taskCount({ main, ownSlots }: Process): string {
  if (main && !main.tasks) return "All";
  return count((main?.tasks?.length ?? 0) + ownSlots.length);
}

const COLUMNS: Column<Process>[] = [
  { title: "Worker", cell: ({ name }) => <code title={name}>{name}</code>, sortBy: ({ name }) => name, class: "fill" },
  { title: "Tasks", cell: taskCount, class: "number" },
  {
    title: "Slots in use",
    cell: slotsInUse,
    sortBy: ({ running }) => running,
    class: "number",
  },
  { title: "Full for", cell: ({ main }) => (main?.full_seconds ? age(main.full_seconds) : NONE), class: "number wide" },
];

const details = ({ main, ownSlots }: Process): VNode => (
  <>
    {main && (
      <div class="detail">
        <Chips items={main.tasks ?? []} empty={main.tasks ? "No task uses its shared slots." : "It takes every job."} />
      </div>
    )}
    {ownSlots.map((worker) => (
      <div key={worker.name} class="detail" title={worker.name}>
        <code>{worker.tasks?.join(", ")}</code> uses {slotsInUse(worker)} slots of its own.
      </div>
    ))}
  </>
);

export const Workers = ({ rows }: { rows: Process[] }): VNode => (
  <Card title="Workers">
    <Table
      rows={rows}
      rowKey={({ name }) => name}
      columns={COLUMNS}
      details={details}
      empty={<Empty title="No worker is connected" />}
    />
  </Card>
);
