import type { ComponentChildren, VNode } from "preact";
import { get, toError } from "../api/client";
import { useGrants } from "../api/grants";
import { PAGE_SIZE, usePagesOf } from "../api/pages";
import type { Owner } from "../api/parts";
import { POLL_MS } from "../api/resource";
import type { DelayedPage, DelayedPut, JobStatuses } from "../api/types";
import { listPath } from "../jobs/listing";
import { describeReason } from "../jobs/states";
import { NONE } from "../lib/format";
import { jobPagePath, queuePath } from "../lib/paths";
import { findPath } from "../messages/reference";
import { Badge } from "../ui/Badge";
import { GrantButton } from "../ui/GrantButton";
import { openDialog } from "../ui/overlays";
import { Empty, Loaded, Warnings } from "../ui/states";
import { Table, type Column } from "../ui/Table";
import { RelativeTime } from "../ui/Time";
import { cancelColumn, CancelSchedule } from "./CancelDelayed";
import { DUE, DUE_IN, keyText, nameCell, namedKeyCell, Recurrence, TOPIC } from "./delayedColumns";
import { DelayedDetails } from "./DelayedDetails";
import { delayedPath, identityOf } from "./delayedPuts";

type SchedulePage = DelayedPage & { lastRuns: JobStatuses };

interface Props {
  queue: string;
  /** The subscriber that runs the queue's tasks, on their page. */
  name?: string;
  /** The queue's status reports no schedules, which are then not requested. */
  none?: boolean;
}

async function readSchedules({ queue, name }: Props, cursor?: string): Promise<SchedulePage> {
  const page = await get<DelayedPage>(delayedPath(queue), { schedules: "true", limit: PAGE_SIZE, cursor });
  const ids = page.delayed.flatMap(({ last_job_id }) => last_job_id ?? []);
  if (!ids.length) return { ...page, lastRuns: { jobs: {} } };
  const lastRuns = await get<JobStatuses>(`${queuePath(queue)}/jobs`, { id: ids, subscriber: name }).catch((error: unknown) => ({
    jobs: {},
    warnings: [`The last runs could not be loaded: ${toError(error).message}`],
  }));
  return { ...page, lastRuns };
}

function lastRunColumn({ queue, name }: Props, { jobs }: JobStatuses): Column<DelayedPut> {
  const cell = ({ last_job_id: id, last_run_at: at }: DelayedPut): ComponentChildren => {
    if (!id) return <span class="muted">None recorded</span>;
    const status = jobs[id];
    return (
      <a class="lines" href={`#${name ? jobPagePath({ queue, name }, id) : findPath(queue, id)}`}>
        {status && <Badge state={status.state} />}
        {at && <RelativeTime at={at} />}
        {status?.reason && <span class="muted wide">{describeReason(status.reason)}</span>}
      </a>
    );
  };
  return { title: "Last run", cell };
}

const REPEATS: Column<DelayedPut> = {
  title: "Repeats",
  cell: (row) => (
    <span class="lines">
      <Recurrence {...row} />
    </span>
  ),
  class: "wide",
};
const NAMING: Column<DelayedPut>[] = [
  { title: "Name", cell: nameCell, class: "fill" },
  { title: "Key", cell: namedKeyCell, class: "wide brief" },
];

function messageColumns(queue: string, lastRun: Column<DelayedPut>, may: ReturnType<typeof useGrants>): Column<DelayedPut>[] {
  return [
    ...(may("produce") || may("consume") ? NAMING : []),
    REPEATS,
    { ...TOPIC, class: "wide brief" },
    lastRun,
    { ...DUE, title: "Next" },
    DUE_IN,
    ...(may("produce") ? [cancelColumn(queue)] : []),
  ];
}

function taskColumns(owner: Owner, lastRun: Column<DelayedPut>): Column<DelayedPut>[] {
  const { queue } = owner;
  // A schedule in a task's code has the task's name as its own, and as its key.
  const naming = (row: DelayedPut): string[] =>
    [row.name, keyText(row)].flatMap((text) => (text && text !== row.topic ? text : []));
  const task = (row: DelayedPut): VNode => (
    <>
      <a class="name task" href={`#${listPath(owner, { states: [], task: row.topic ?? undefined })}`}>
        {row.topic ?? NONE}
      </a>
      <span class="muted line">{naming(row).join(" · ")}</span>
    </>
  );
  const cancel = (put: DelayedPut): VNode => (
    <GrantButton needs={{ action: "produce", queue }} onClick={() => openDialog(<CancelSchedule queue={queue} put={put} />)}>
      Cancel
    </GrantButton>
  );
  return [
    { title: "Task", cell: task, class: "fill" },
    REPEATS,
    lastRun,
    { title: "Next run", cell: (row) => <RelativeTime at={row.deliver_at} /> },
    { title: "Actions", header: "", cell: cancel, class: "number" },
  ];
}

const NoSchedules = ({ name }: Props): VNode => (
  <Empty title="No schedules">
    {name ? (
      <p>A task with a cron expression or an interval appears here once a worker has started.</p>
    ) : (
      <p>A named message that is published with a cron expression or an interval repeats until it is cancelled.</p>
    )}
  </Empty>
);

function ScheduleTable(props: Props): VNode {
  const { queue, name } = props;
  const may = useGrants(queue);
  const page = usePagesOf(
    queue,
    (cursor) => readSchedules(props, cursor),
    ({ delayed }) => delayed,
    POLL_MS,
  );
  const details = may("consume") ? (row: DelayedPut) => <DelayedDetails queue={queue} put={row} isJob={!!name} /> : undefined;
  const table = ({ delayed, lastRuns }: SchedulePage): VNode => {
    const lastRun = lastRunColumn(props, lastRuns);
    const columns = name ? taskColumns({ queue, name }, lastRun) : messageColumns(queue, lastRun, may);
    const empty = <NoSchedules {...props} />;
    return (
      <>
        <Warnings items={lastRuns.warnings} />
        <Table rows={delayed} rowKey={identityOf} columns={columns} details={details} paging={page} empty={empty} />
      </>
    );
  };
  return <Loaded from={page}>{table}</Loaded>;
}

export const Schedules = (props: Props): VNode => (
  <div class="card">{props.none ? <NoSchedules {...props} /> : <ScheduleTable {...props} />}</div>
);
