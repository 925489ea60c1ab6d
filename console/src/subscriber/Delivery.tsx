import { useHistory, useLag } from "../api/figures";
import type { MessageRef } from "../api/parts";
import type { SubscriberDetails } from "../api/types";
import { headerLines } from "../lib/headers";
import { count, NONE, rate, timeOfId } from "../lib/format";
import { queryString, queuePath } from "../lib/paths";
import { withHistory } from "../lib/series";
import { lagColumns } from "../queue/lag";
import { Chart, COLORS, FAILED_LINE } from "../ui/Chart";
import { Card, Chips, Facts } from "../ui/layout";
import { Empty, Warnings } from "../ui/states";
import { Table, type Column } from "../ui/Table";
import { Time } from "../ui/Time";
import type { DeliverySample } from "./history";
import { BlockedPartitions, Keys } from "./Obstacles";

export function Delivery({ queue, subscriber, live }: { queue: string; subscriber: SubscriberDetails; live: DeliverySample[] }) {
  const samples = withHistory(useHistory(queue, subscriber.name), live);
  return (
    <>
      {subscriber.blocked_partitions && (
        <BlockedPartitions queue={queue} name={subscriber.name} rows={subscriber.blocked_partitions} />
      )}
      {subscriber.keys && <Keys rows={subscriber.keys} />}
      <div class="columns">
        <Chart
          title="Throughput"
          samples={samples}
          format={rate}
          lines={[{ field: "delivered", label: "Delivered", color: COLORS.green }, FAILED_LINE]}
        />
        <Chart title="Lag" samples={samples} format={count} lines={[{ field: "lag", label: "Messages", color: COLORS.amber }]} />
        <Card title="Routing">
          <Facts
            items={[
              ["Endpoints", <Chips items={subscriber.endpoints} empty="None" />],
              ["Topics", <Chips items={subscriber.topics} empty={subscriber.topic_prefixes ? NONE : "All"} />],
              ["Topic prefixes", <Chips items={subscriber.topic_prefixes ?? []} empty={NONE} />],
              ["Paused topics", <Chips items={subscriber.paused_topics ?? []} empty={NONE} />],
              ["Required headers", <Chips items={headerLines(subscriber.match)} empty={NONE} />],
              ["Ordering", subscriber.options.ordering],
              ["Connections", subscriber.options.connections],
              ["Blocked keys", <Chips items={subscriber.blocked_keys ?? []} empty={NONE} />],
            ]}
          />
        </Card>
        <Card title="Failures">
          <Facts
            items={[
              ["Last error", subscriber.last_error ? <code>{subscriber.last_error}</code> : NONE],
              ["Last error at", <Time at={subscriber.last_error_time ?? ""} />],
              ["Current attempts", count(subscriber.attempts)],
              ["Failed calls", count(subscriber.failed)],
              ["Expired unread", count(subscriber.total_expired ?? 0)],
              ["Skipped unfinished", count(subscriber.total_skipped ?? 0)],
            ]}
          />
        </Card>
      </div>
    </>
  );
}

export function Checkpoints({ queue, name, rows }: { queue: string; name: string; rows: MessageRef[] }) {
  const lag = useLag(queue, name);
  const browse = ({ partition, id }: MessageRef) =>
    `#${queuePath(queue)}/messages${queryString({ partition, from: id, order: "oldest" })}`;
  const columns: Column<MessageRef>[] = [
    { title: "Partition", cell: (row) => row.partition, sortBy: (row) => row.partition },
    { title: "Checkpoint", cell: ({ id }) => <code>{id}</code>, class: "wide" },
    {
      title: "Time",
      cell: ({ id }) => (timeOfId(id) > 0 ? <Time at={timeOfId(id)} /> : "Earliest"),
      sortBy: ({ id }) => timeOfId(id),
      class: "wide",
    },
    ...lagColumns<MessageRef>(lag),
    { title: "Messages", cell: (row) => <a href={browse(row)}>Browse from here</a>, class: "number" },
  ];
  return (
    <div class="card">
      <Warnings items={lag?.warnings} />
      <Table rows={rows} rowKey={(row) => row.partition} columns={columns} empty={<Empty title="No checkpoints yet" />} />
    </div>
  );
}
