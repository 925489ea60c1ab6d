import type { ComponentChildren } from "preact";
import { useGrants } from "../api/grants";
import { useResource } from "../api/resource";
import type { QueueDescription, QueueStatus } from "../api/types";
import { bytes, count, sum } from "../lib/format";
import { queuePath, subscriberPath } from "../lib/paths";
import { Redirect } from "../lib/router";
import { formatDuration } from "../lib/units";
import { FindJob } from "../messages/FindJob";
import { MessageBrowser } from "../messages/MessageBrowser";
import { Publish } from "../messages/Publish";
import { useCluster } from "../overview/cluster";
import { TrafficCharts } from "../overview/TrafficCharts";
import { Problems } from "../problems/Problems";
import { oldestText, totalLagText } from "../subscriber/lag";
import { LISTED } from "../subscriber/SubscriberList";
import { taskSubscriberOf } from "../tasks/subscribers";
import { Icon } from "../ui/Icon";
import { PageHeader, Stat, Tabs, type Tab } from "../ui/layout";
import { openDialog } from "../ui/overlays";
import { Loaded, Loading, Restricted } from "../ui/states";
import { DelayedMessages } from "./DelayedMessages";
import { Partitions } from "./Partitions";
import { Schedules } from "./Schedules";
import { Settings } from "./Settings";
import { Subscribers } from "./Subscribers";

const SETTINGS_POLL_MS = 10_000;

export function QueuePage({ name, tab, params }: { name: string; tab?: string; params: URLSearchParams }) {
  const may = useGrants(name);
  const description = useResource<QueueDescription>(queuePath(name), SETTINGS_POLL_MS);
  const status = useResource<QueueStatus>(may("monitor") ? `${queuePath(name)}/status?limit=${LISTED}` : null);
  const row = useCluster().data?.queues.find((queue) => queue.name === name);
  const withStatus = (render: (status: QueueStatus) => ComponentChildren) => (
    <Restricted action="monitor" queue={name}>
      <Loaded from={status}>{render}</Loaded>
    </Restricted>
  );
  const subscribers = ({ subscriptions, totals }: QueueStatus) => (
    <>
      <Subscribers
        queue={name}
        rows={subscriptions}
        total={totals?.subscribers ?? 0}
        deadLetters={new Map(Object.entries(row?.dead_letters ?? {}))}
      />
      {row && <TrafficCharts queue={name} live={row.traffic} />}
    </>
  );
  const tabs = (queue: QueueDescription): Tab[] => [
    { id: "subscribers", label: "Subscribers", count: status.data?.totals?.subscribers, content: withStatus(subscribers) },
    {
      id: "messages",
      label: "Messages",
      content: (
        <Restricted action="consume" queue={name}>
          <MessageBrowser queue={queue} params={params} />
        </Restricted>
      ),
    },
    {
      id: "partitions",
      label: "Partitions",
      count: queue.partitions,
      content: withStatus(({ partitions }) => <Partitions queue={name} rows={partitions} />),
    },
    {
      id: "delayed",
      label: "Delayed",
      count: status.data?.delayed_messages ?? undefined,
      content: <DelayedMessages queue={name} />,
    },
    {
      id: "schedules",
      label: "Schedules",
      count: status.data?.schedules ?? undefined,
      content: may("monitor") ? (
        withStatus(({ schedules }) => <Schedules queue={name} none={!schedules} />)
      ) : (
        <Schedules queue={name} />
      ),
    },
    { id: "settings", label: "Settings", content: <Settings queue={queue} /> },
  ];
  const worker = status.data && taskSubscriberOf(status.data);
  if (!tab && worker) return <Redirect to={subscriberPath(name, worker)} />;
  // The status decides which page this queue opens on.
  if (!tab && may("monitor") && !status.data && !status.error) return <Loading />;
  return (
    <Loaded from={description}>
      {(queue) => (
        <>
          <PageHeader title={name} state={queue.state} parents={[["Queues", "/queues"]]}>
            {may("monitor") && <FindJob queue={name} />}
            {worker && (
              <a class="button" href={`#${subscriberPath(name, worker)}`}>
                Tasks and jobs
              </a>
            )}
            {may("produce") && (
              <button class="primary" onClick={() => openDialog(<Publish queue={queue} />)}>
                <Icon name="plus" />
                Publish message
              </button>
            )}
          </PageHeader>
          <Problems problems={status.data?.problems?.filter(({ subscriber }) => !subscriber)} brief />
          {status.data && <Totals queue={queue} {...status.data} />}
          <Tabs base={queuePath(name)} current={tab} tabs={tabs(queue)} />
        </>
      )}
    </Loaded>
  );
}

const Totals = ({ queue, partitions, totals }: QueueStatus & { queue: QueueDescription }) => (
  <div class="stats">
    <Stat label="Messages" value={count(sum(partitions, (partition) => partition.messages))} />
    <Stat
      label="Size"
      value={bytes(sum(partitions, (partition) => partition.bytes))}
      note={queue.max_bytes ? `of ${bytes(queue.max_bytes)}` : undefined}
    />
    <Stat label="Lag" value={totalLagText(totals ? [totals] : [])} note={oldestText(totals ? [totals] : [])} />
    <Stat
      label="Partitions online"
      value={`${count(partitions.filter(({ state }) => state === "online").length)} of ${count(partitions.length)}`}
    />
    <Stat label="TTL" value={formatDuration(queue.ttl_seconds * 1000)} />
  </div>
);
