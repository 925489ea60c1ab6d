import type { VNode } from "preact";
import { useGrants } from "../api/grants";
import { usePages } from "../api/pages";
import { POLL_MS } from "../api/resource";
import type { DelayedPage, DelayedPut } from "../api/types";
import { Empty, Loaded } from "../ui/states";
import { Table, type Column } from "../ui/Table";
import { cancelColumn } from "./CancelDelayed";
import { DUE, DUE_IN, nameCell, namedKeyCell, Recurrence, TOPIC } from "./delayedColumns";
import { DelayedDetails } from "./DelayedDetails";
import { delayedPath, identityOf } from "./delayedPuts";

const NAMING: Column<DelayedPut>[] = [
  { title: "Name", cell: nameCell, class: "fill" },
  { title: "Key", cell: namedKeyCell, class: "wide brief" },
];
const COLUMNS: Column<DelayedPut>[] = [
  {
    title: "Repeats",
    cell: (row) => (
      <span class="lines">
        <Recurrence {...row} />
      </span>
    ),
  },
  { ...TOPIC, class: "wide brief" },
  { ...DUE, title: "Next" },
  DUE_IN,
];

const NoSchedules = (): VNode => (
  <Empty title="No schedules">
    <p>A named message that is published with a cron expression or an interval repeats until it is cancelled.</p>
  </Empty>
);

function ScheduleTable({ queue }: { queue: string }): VNode {
  const may = useGrants(queue);
  const page = usePages<DelayedPage>(delayedPath(queue), { schedules: "true" }, ({ delayed }) => delayed, POLL_MS);
  const naming = may("produce") || may("consume") ? NAMING : [];
  const columns = [...naming, ...COLUMNS, ...(may("produce") ? [cancelColumn(queue)] : [])];
  const details = may("consume") ? (row: DelayedPut) => <DelayedDetails queue={queue} put={row} /> : undefined;
  return (
    <Loaded from={page}>
      {({ delayed }) => (
        <Table rows={delayed} rowKey={identityOf} columns={columns} details={details} paging={page} empty={<NoSchedules />} />
      )}
    </Loaded>
  );
}

/** `none` means that the queue's status reports no schedules, which are then not requested. */
export const Schedules = ({ queue, none }: { queue: string; none?: boolean }): VNode => (
  <div class="card">{none ? <NoSchedules /> : <ScheduleTable queue={queue} />}</div>
);
