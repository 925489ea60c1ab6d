import type { VNode } from "preact";
import { send } from "../api/client";
import type { Owner } from "../api/parts";
import { useResource } from "../api/resource";
import type { QueueStatus, SubscriberDetails } from "../api/types";
import { JobList } from "../jobs/JobList";
import { listPath, readFilter } from "../jobs/listing";
import { PENDING_STATES } from "../jobs/states";
import { count, NONE, sum } from "../lib/format";
import { queuePath, subscriberPath, TASK_SUBSCRIBER } from "../lib/paths";
import { FindJob } from "../messages/FindJob";
import { Problems } from "../problems/Problems";
import { Schedules } from "../queue/Schedules";
import { oldestText } from "../subscriber/lag";
import { GrantButton } from "../ui/GrantButton";
import { PageHeader, Stat, Tabs, type Tab } from "../ui/layout";
import { report } from "../ui/overlays";
import { Advanced, ADVANCED_TABS } from "./Advanced";
import { byProcess } from "./processes";
import { taskRows } from "./rows";
import { Tasks } from "./Tasks";
import { Workers } from "./Workers";

interface Props {
  owner: Owner;
  /** Absent until the first worker has started. */
  subscriber?: SubscriberDetails;
  tab?: string;
  params: URLSearchParams;
}

/** The page of a queue of tasks. */
export function TasksPage({ owner, subscriber, tab, params }: Props): VNode {
  const { queue, name } = owner;
  const status = useResource<QueueStatus>(`${queuePath(queue)}/status?limit=1`).data;
  const filter = readFilter(params);
  const tasks = subscriber ? taskRows(subscriber, filter.task) : [];
  const processes = byProcess(subscriber?.workers ?? []);
  const tabs: Tab[] = [
    {
      id: "tasks",
      label: "Tasks",
      count: tasks.filter(({ label }) => label !== undefined).length,
      content: <Tasks key={filter.task} owner={owner} rows={tasks} chosen={filter.task} exists={!!subscriber} />,
    },
    {
      id: "jobs",
      label: "Jobs",
      content: <JobList owner={owner} filter={filter} tasks={tasks} subscriber={subscriber} />,
    },
    {
      id: "schedules",
      label: "Schedules",
      count: status?.schedules ?? undefined,
      content: <Schedules {...owner} none={status && !status.schedules} />,
    },
    { id: "workers", label: "Workers", count: processes.length, content: <Workers rows={processes} /> },
    {
      id: "advanced",
      label: "Advanced",
      content: <Advanced queue={queue} subscriber={subscriber} tab={tab} filter={filter} />,
    },
  ];
  const ofQueue = status?.problems?.filter((problem) => !problem.subscriber) ?? [];
  // A paused task is marked in its row.
  const problems = [...ofQueue, ...(subscriber?.problems?.filter(({ kind }) => kind !== "task_paused") ?? [])];
  return (
    <>
      <PageHeader
        title={name === TASK_SUBSCRIBER ? queue : `${queue} / ${name}`}
        state={subscriber?.state === "paused" ? "paused" : undefined}
        parents={[["Queues", "/queues"]]}
      >
        <FindJob queue={queue} />
        {subscriber && <PauseButton owner={owner} isPaused={subscriber.state === "paused"} />}
      </PageHeader>
      <Problems problems={problems} brief />
      <Totals owner={owner} subscriber={subscriber} status={status} />
      <Tabs base={subscriberPath(queue, name)} current={ADVANCED_TABS.includes(tab ?? "") ? "advanced" : tab} tabs={tabs} />
    </>
  );
}

function PauseButton({ owner: { queue, name }, isPaused }: { owner: Owner; isPaused: boolean }): VNode {
  const path = `${subscriberPath(queue, name)}/${isPaused ? "unpause" : "pause"}`;
  return (
    <GrantButton
      class={isPaused ? "primary" : undefined}
      needs={{ action: "operate", queue }}
      onClick={() => report(send("POST", path), `${isPaused ? "Unpaused" : "Paused"} the tasks of ${queue}.`)}
    >
      {isPaused ? "Unpause all tasks" : "Pause all tasks"}
    </GrantButton>
  );
}

function Totals({ owner, subscriber, status }: Pick<Props, "owner" | "subscriber"> & { status?: QueueStatus }): VNode {
  const stat = (label: string, states: string[], jobs?: number, note?: string): VNode => (
    <Stat label={label} value={jobs === undefined ? NONE : count(jobs)} note={note} path={listPath(owner, { states })} />
  );
  const tasks = subscriber?.tasks ?? [];
  // The broker leaves the workload out while there are no unfinished jobs.
  const running = subscriber && (subscriber.workload?.running ?? 0);
  const unread = status?.problems?.find(({ kind }) => kind === "no_subscriber")?.backlog ?? undefined;
  const pending = subscriber ? Math.max(0, subscriber.lag_messages - (running ?? 0)) : unread;
  const oldest = oldestText([{ lag_seconds: subscriber?.workload?.ready_seconds ?? 0 }]);
  return (
    <div class="stats">
      {stat("Scheduled", ["scheduled"], status && (status.delayed_messages ?? 0))}
      {stat("Queued or retrying", PENDING_STATES, pending, oldest)}
      {stat("Running", ["running"], running)}
      {stat(
        "Succeeded",
        ["succeeded"],
        sum(tasks, (task) => task.finished),
        "since broker start",
      )}
      {stat("Dead", ["dead"], subscriber?.dead_letters)}
    </div>
  );
}
