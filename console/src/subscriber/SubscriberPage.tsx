import { hasStatus, send } from "../api/client";
import { useGrants } from "../api/grants";
import { useResource } from "../api/resource";
import type { SubscriberDetails } from "../api/types";
import { age, count, NONE } from "../lib/format";
import { queuePath, subscriberPath, TASK_SUBSCRIBER } from "../lib/paths";
import { useCluster } from "../overview/cluster";
import { Problems } from "../problems/Problems";
import { byProcess } from "../tasks/processes";
import { runsTasks } from "../tasks/subscribers";
import { TasksPage } from "../tasks/TasksPage";
import { Workers } from "../tasks/Workers";
import { Icon } from "../ui/Icon";
import { PageHeader, Stat, Tabs, type Tab } from "../ui/layout";
import { openDialog, report } from "../ui/overlays";
import { Loaded, Notice, Restricted } from "../ui/states";
import { Attempts } from "./Attempts";
import { DeadLetters } from "./DeadLetters";
import { Checkpoints, Delivery } from "./Delivery";
import { useDeliveryHistory } from "./history";
import { Jobs } from "./Jobs";
import { lagText, oldestText } from "./lag";
import { OptionList, optionsOf } from "./options";
import { Seek } from "./Seek";
import { Skip } from "./Skip";
import { DeleteSubscriber, EditSubscriber } from "./SubscriberForms";

/** The states in which there may be a message to skip. */
const SKIPPABLE = ["retrying", "failing", "blocked", "broken"];

interface View {
  tab?: string;
  params: URLSearchParams;
}

interface Props {
  queue: string;
  subscriber: SubscriberDetails;
}

export function SubscriberPage({ queue, name, ...view }: View & { queue: string; name: string }) {
  const resource = useResource<SubscriberDetails>(subscriberPath(queue, name));
  const row = useCluster().data?.queues.find((other) => other.name === queue);
  const letters = row?.dead_letters[name];
  const owner = { queue, name };
  if (hasStatus(resource.error, 404)) {
    if (typeof letters === "number") return <Deleted queue={queue} name={name} total={letters} />;
    // Jobs can be enqueued before the first worker creates this subscriber.
    if (row && name === TASK_SUBSCRIBER) return <TasksPage owner={owner} {...view} />;
  }
  return (
    <Loaded from={resource}>
      {(subscriber) =>
        runsTasks(subscriber) ? (
          <TasksPage owner={owner} subscriber={subscriber} {...view} />
        ) : (
          <Content queue={queue} subscriber={subscriber} {...view} />
        )
      }
    </Loaded>
  );
}

const Deleted = ({ queue, name, total }: { queue: string; name: string; total: number }) => (
  <>
    <PageHeader title={name} state="deleted" parents={[[queue, queuePath(queue)]]} />
    <Notice tone="warn">This subscriber was deleted, but its dead letters remain. Add it again to redrive them.</Notice>
    <Restricted action="consume" queue={queue}>
      <DeadLetters queue={queue} name={name} total={total} />
    </Restricted>
  </>
);

function Content({ queue, subscriber, tab, params }: Props & View) {
  const topic = params.get("topic") ?? undefined;
  const { name, state, dead_letters, workers, call_latency_ms } = subscriber;
  // The broker leaves it out while there is no lag.
  const workload = subscriber.lag_messages ? subscriber.workload : { ready: 0, running: 0, waiting: 0, ready_seconds: 0 };
  const samples = useDeliveryHistory(subscriber);
  const list = { queue, name, topic };
  const letters = (
    <Restricted action="consume" queue={queue}>
      <DeadLetters key={topic} {...list} total={dead_letters} />
    </Restricted>
  );
  const tabs: Tab[] = [
    { id: "delivery", label: "Delivery", content: <Delivery queue={queue} subscriber={subscriber} live={samples} /> },
    { id: "jobs", label: "Jobs", content: <Jobs key={topic} {...list} /> },
    { id: "attempts", label: "Attempts", content: <Attempts key={topic} {...list} /> },
    { id: "dead-letters", label: "Dead letters", count: dead_letters, content: letters },
    { id: "checkpoints", label: "Checkpoints", content: <Checkpoints queue={queue} name={name} rows={subscriber.checkpoints} /> },
    { id: "options", label: "Options", content: <OptionList options={optionsOf(subscriber)} /> },
  ];
  const processes = workers && byProcess(workers);
  if (processes?.length)
    tabs.splice(1, 0, { id: "workers", label: "Workers", count: processes.length, content: <Workers rows={processes} /> });
  return (
    <>
      <PageHeader
        title={name}
        state={state}
        parents={[
          ["Queues", "/queues"],
          [queue, queuePath(queue)],
        ]}
      >
        <Actions queue={queue} subscriber={subscriber} />
      </PageHeader>
      <Problems problems={subscriber.problems} brief />
      <div class="stats">
        <Stat label="Lag" value={lagText(subscriber)} note={oldestText([subscriber])} />
        {workload ? (
          <>
            <Stat label="Ready" value={count(workload.ready)} note={oldestText([{ lag_seconds: workload.ready_seconds }])} />
            <Stat label="Running" value={count(workload.running)} />
            <Stat label="Waiting" value={count(workload.waiting)} />
          </>
        ) : (
          <Stat label="In flight" value={count(subscriber.in_flight)} />
        )}
        <Stat label="Delivered" value={count(subscriber.delivered)} />
        <Stat label="Connections" value={count(subscriber.connections ?? 0)} />
        <Stat label="Call latency" value={call_latency_ms == null ? NONE : age(call_latency_ms / 1000)} />
        <Stat label="Dead letters" value={count(dead_letters)} />
      </div>
      <Tabs base={subscriberPath(queue, name)} current={tab} tabs={tabs} />
    </>
  );
}

function Actions({ queue, subscriber }: Props) {
  const { name, state } = subscriber;
  const may = useGrants(queue);
  const post = (action: string, success: string) => () =>
    report(send("POST", `${subscriberPath(queue, name)}/${action}`), success);
  const seek = may("consume", name) && <button onClick={() => openDialog(<Seek queue={queue} name={name} />)}>Seek</button>;
  const pause =
    may("operate") &&
    (state === "paused" ? (
      <button class="primary" onClick={post("unpause", `Unpaused ${name}.`)}>
        <Icon name="play" />
        Unpause
      </button>
    ) : (
      <button onClick={post("pause", `Paused ${name}.`)}>
        <Icon name="pause" />
        Pause
      </button>
    ));
  if (!may("admin"))
    return (
      <>
        {pause}
        {seek}
      </>
    );
  return (
    <>
      {state === "blocked" && (
        <button class="primary" onClick={post("resume", `Resumed ${name}.`)}>
          <Icon name="play" />
          Resume
        </button>
      )}
      {pause}
      {SKIPPABLE.includes(state) && <button onClick={() => openDialog(<Skip queue={queue} name={name} />)}>Skip</button>}
      {seek}
      <button onClick={() => openDialog(<EditSubscriber queue={queue} subscriber={subscriber} />)}>Edit</button>
      <button class="danger" onClick={() => openDialog(<DeleteSubscriber queue={queue} subscriber={subscriber} />)}>
        Delete
      </button>
    </>
  );
}
