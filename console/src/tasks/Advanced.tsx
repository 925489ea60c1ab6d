// The parts of a queue of tasks that show the log and the subscriber behind the jobs.
import type { VNode } from "preact";
import type { SubscriberDetails } from "../api/types";
import type { JobFilter } from "../jobs/listing";
import { queryString, queuePath, subscriberPath } from "../lib/paths";
import { Attempts } from "../subscriber/Attempts";
import { DeadLetters } from "../subscriber/DeadLetters";
import { Checkpoints, Delivery } from "../subscriber/Delivery";
import { useDeliveryHistory } from "../subscriber/history";
import { OptionList, optionsOf } from "../subscriber/options";
import { Seek } from "../subscriber/Seek";
import { DeleteSubscriber, EditSubscriber } from "../subscriber/SubscriberForms";
import { GrantButton } from "../ui/GrantButton";
import { Card, Tabs, type Tab } from "../ui/layout";
import { openDialog } from "../ui/overlays";
import { Restricted } from "../ui/states";
import { taskRows } from "./rows";

export const ADVANCED_TABS = ["advanced", "delivery", "attempts", "dead-letters", "checkpoints", "options"];

const QUEUE_TABS = {
  partitions: "Partitions",
  messages: "Messages",
  delayed: "Delayed messages",
  subscribers: "Subscribers",
  settings: "Settings",
};

interface Props {
  queue: string;
  subscriber: SubscriberDetails;
  tab?: string;
  filter: JobFilter;
}

export const Advanced = ({
  queue,
  subscriber,
  ...view
}: Omit<Props, "subscriber"> & { subscriber?: SubscriberDetails }): VNode => (
  <>
    <Card title={`Queue ${queue}`}>
      <p class="detail links">
        {Object.entries(QUEUE_TABS).map(([id, label]) => (
          <a key={id} href={`#${queuePath(queue)}/${id}`}>
            {label}
          </a>
        ))}
      </p>
    </Card>
    {subscriber && <Subscriber queue={queue} subscriber={subscriber} {...view} />}
  </>
);

function Subscriber({ queue, subscriber, tab, filter: { task: topic, key } }: Props): VNode {
  const { name, dead_letters, checkpoints } = subscriber;
  const samples = useDeliveryHistory(subscriber);
  const list = { queue, name, topic, tasks: taskRows(subscriber).flatMap((task) => task.topic ?? []) };
  const letters = (
    <Restricted action="consume" queue={queue}>
      <DeadLetters key={queryString({ topic, key })} {...list} jobKey={key} total={dead_letters} />
    </Restricted>
  );
  const tabs: Tab[] = [
    { id: "delivery", label: "Delivery", content: <Delivery queue={queue} subscriber={subscriber} live={samples} /> },
    { id: "attempts", label: "Attempts", content: <Attempts key={topic} {...list} /> },
    { id: "dead-letters", label: "Dead letters", count: dead_letters, content: letters },
    { id: "checkpoints", label: "Checkpoints", content: <Checkpoints queue={queue} name={name} rows={checkpoints} /> },
    { id: "options", label: "Options", content: <OptionList options={optionsOf(subscriber)} /> },
  ];
  const admin = { action: "admin", queue } as const;
  return (
    <>
      <div class="toolbar">
        <h2>Subscriber {name}</h2>
        <div class="actions">
          <GrantButton
            needs={{ action: "consume", queue, subscriber: name }}
            onClick={() => openDialog(<Seek queue={queue} name={name} />)}
          >
            Seek
          </GrantButton>
          <GrantButton needs={admin} onClick={() => openDialog(<EditSubscriber queue={queue} subscriber={subscriber} />)}>
            Edit
          </GrantButton>
          <GrantButton
            class="danger"
            needs={admin}
            onClick={() => openDialog(<DeleteSubscriber queue={queue} subscriber={subscriber} />)}
          >
            Delete
          </GrantButton>
        </div>
      </div>
      <Tabs base={subscriberPath(queue, name)} current={tab} tabs={tabs} label="Advanced sections" />
    </>
  );
}
