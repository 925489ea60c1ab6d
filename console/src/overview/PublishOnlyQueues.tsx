import { useContext } from "preact/hooks";
import { allows, Grants } from "../api/grants";
import { useResource } from "../api/resource";
import type { QueueList } from "../api/types";
import { queuePath } from "../lib/paths";
import { Card } from "../ui/layout";
import { Table, type Column } from "../ui/Table";

const LIST_POLL_MS = 10_000;
const COLUMNS: Column<string>[] = [
  {
    title: "Queue",
    cell: (name) => (
      <a class="name" href={`#${queuePath(name)}/settings`}>
        {name}
      </a>
    ),
  },
];

/** The overview omits queues that the user may publish to but not monitor. */
export function PublishOnlyQueues() {
  const grants = useContext(Grants);
  const isProducer = grants.some((grant) => grant.startsWith("produce:"));
  const { data } = useResource<QueueList>(isProducer ? "/queues" : null, LIST_POLL_MS);
  const names = data?.queues.map(({ name }) => name).filter((name) => !name.endsWith(".dlq") && !allows(grants, "monitor", name));
  return names?.length ? (
    <Card title="Queues you can only publish to">
      <Table rows={names} rowKey={String} columns={COLUMNS} />
    </Card>
  ) : null;
}
