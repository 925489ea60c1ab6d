import type { Broker } from "../api/types";
import { count, NONE } from "../lib/format";
import { Badge } from "../ui/Badge";
import { Card, PageHeader } from "../ui/layout";
import { Empty, Loaded } from "../ui/states";
import { Table, type Column } from "../ui/Table";
import { useCluster } from "./cluster";

const COLUMNS: Column<Broker>[] = [
  {
    title: "Address",
    cell: ({ address, balancer }) => (
      <>
        {address || "Unknown"} {balancer && <Badge state="balancer" />}
      </>
    ),
    sortBy: ({ address }) => address,
  },
  { title: "State", cell: ({ state }) => <Badge state={state} />, sortBy: ({ state }) => state },
  { title: "Name", cell: ({ name }) => <code>{name}</code>, class: "wide" },
  { title: "Partitions", cell: ({ partitions }) => (partitions === undefined ? NONE : count(partitions)), class: "number" },
];

export const BrokerList = ({ title, brokers }: { title: string; brokers: Broker[] }) => (
  <Card title={title}>
    <Table rows={brokers} rowKey={({ name }) => name} columns={COLUMNS} empty={<Empty title="No brokers to show" />} />
  </Card>
);

export const BrokersPage = () => (
  <>
    <PageHeader title="Brokers" />
    <Loaded from={useCluster()}>{({ brokers }) => <BrokerList title="All brokers" brokers={brokers} />}</Loaded>
  </>
);
