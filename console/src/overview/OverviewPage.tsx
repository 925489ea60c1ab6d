import { count, sum } from "../lib/format";
import { needsAttention, Problems } from "../problems/Problems";
import { oldestText, totalLagText } from "../subscriber/lag";
import { PageHeader, Stat } from "../ui/layout";
import { Loaded, Notice } from "../ui/states";
import { BrokerList } from "./Brokers";
import { useCluster, type ClusterState } from "./cluster";
import { Outbox } from "./Outbox";
import { CreateQueueButton, QueueList } from "./Queues";
import { TrafficCharts } from "./TrafficCharts";

export const OverviewPage = () => (
  <>
    <PageHeader title="Overview">
      <CreateQueueButton />
    </PageHeader>
    <Loaded from={useCluster()}>
      {(cluster) => (
        <>
          {!cluster.problems.some(needsAttention) && (
            <Notice tone="good">
              <strong>{cluster.partial ? "No problems in the queues that you may monitor." : "No problems."}</strong>
            </Notice>
          )}
          <Problems problems={cluster.problems} omitted={cluster.omitted_problems} />
          <Totals {...cluster} />
          {cluster.queues.length > 0 && <TrafficCharts live={cluster.traffic} />}
          <QueueList title="Queues" queues={cluster.queues} />
          {cluster.outbox && <Outbox rows={cluster.outbox} />}
          <BrokerList title="Brokers" brokers={cluster.brokers} />
        </>
      )}
    </Loaded>
  </>
);

const Totals = ({ brokers, queues }: ClusterState) => (
  <div class="stats">
    <Stat label="Brokers online" value={`${brokers.filter(({ state }) => state === "online").length} of ${brokers.length}`} />
    <Stat label="Queues" value={count(queues.length)} />
    <Stat label="Partitions" value={count(sum(queues, (queue) => queue.partitions))} />
    <Stat label="Subscribers" value={count(sum(queues, (queue) => queue.subscriptions))} />
    <Stat label="Lag" value={totalLagText(queues)} note={oldestText(queues)} />
    <Stat
      label="Dead letters"
      value={count(
        sum(
          queues.flatMap((queue) => Object.values(queue.dead_letters)),
          Number,
        ),
      )}
    />
  </div>
);
