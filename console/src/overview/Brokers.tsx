import { useUsage } from "../api/figures";
import type { Broker, BrokerUsage } from "../api/types";
import { bytes, count, NONE } from "../lib/format";
import { Badge } from "../ui/Badge";
import { Card, PageHeader } from "../ui/layout";
import { Empty, Loaded } from "../ui/states";
import { Table, type Column } from "../ui/Table";
import { useCluster } from "./cluster";

type Row = Broker & Partial<BrokerUsage>;

const share = (part?: number | null, total?: number | null) =>
  part == null || total == null ? (
    NONE
  ) : (
    <>
      {bytes(part)} <span class="muted share">of {bytes(total)}</span>
    </>
  );

const COLUMNS: Column<Row>[] = [
  {
    title: "Address",
    cell: ({ address, state, balancer, version }) => (
      <>
        {address || "Unknown"} {balancer && <Badge state="balancer" />}
        <p class="narrow">
          <Badge state={state} /> <span class="muted">{version}</span>
        </p>
      </>
    ),
    sortBy: ({ address }) => address,
  },
  { title: "State", cell: ({ state }) => <Badge state={state} />, sortBy: ({ state }) => state, class: "wide" },
  { title: "Name", cell: ({ name }) => <code title={name}>{name}</code>, class: "fill wide" },
  { title: "Version", cell: ({ version }) => version ?? NONE, class: "wide" },
  { title: "Partitions", cell: ({ partitions }) => (partitions == null ? NONE : count(partitions)), class: "number wide" },
  {
    title: "Disk free",
    cell: (row) => share(row.disk_free_bytes, row.disk_bytes),
    sortBy: (row) => row.disk_free_bytes ?? 0,
    class: "number",
  },
  {
    title: "Memory",
    cell: (row) => share(row.memory_bytes, row.memory_limit_bytes),
    sortBy: (row) => row.memory_bytes ?? 0,
    class: "number",
  },
];

export function BrokerList({ title, brokers }: { title: string; brokers: Broker[] }) {
  const usage = useUsage()?.brokers;
  const rows = brokers.map((broker) => ({ ...usage?.find(({ name }) => name === broker.name), ...broker }));
  return (
    <Card title={title}>
      <Table rows={rows} rowKey={({ name }) => name} columns={COLUMNS} empty={<Empty title="No brokers to show" />} />
    </Card>
  );
}

export const BrokersPage = () => (
  <>
    <PageHeader title="Brokers" />
    <Loaded from={useCluster()}>{({ brokers }) => <BrokerList title="All brokers" brokers={brokers} />}</Loaded>
  </>
);
