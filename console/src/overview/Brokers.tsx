import type { Broker } from "../api/types";
import { count, NONE } from "../lib/format";
import { Badge } from "../ui/Badge";
import { Card, PageHeader } from "../ui/layout";
import { Empty, Loaded } from "../ui/states";
import { Table, type Column } from "../ui/Table";
import { useCluster } from "./cluster";

const COLUMNS: Column<Broker>[] = [
  {
    title: "Broker",
    cell: ({ name, balancer }) => (
      <>
        {name} {balancer && <Badge state="balancer" />}
      </>
    ),
    sortBy: ({ name }) => name,
  },
  { title: "State", cell: ({ state }) => <Badge state={state} />, sortBy: ({ state }) => state },
  { title: "Address", cell: ({ address }) => <code>{address}</code> },
  { title: "Partitions", cell: ({ partitions }) => (partitions === undefined ? NONE : count(partitions)), class: "number wide" },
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
