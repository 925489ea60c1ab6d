import { send } from "../api/client";
import { useGrants } from "../api/grants";
import { usePages } from "../api/pages";
import { POLL_MS } from "../api/resource";
import type { Delayed, Page } from "../api/types";
import { age, bytes, count, NONE, plural } from "../lib/format";
import { queuePath } from "../lib/paths";
import { FormDialog } from "../ui/FormDialog";
import { Chips } from "../ui/layout";
import { openDialog } from "../ui/overlays";
import { Empty, Loaded } from "../ui/states";
import { Table, type Column } from "../ui/Table";
import { Time } from "../ui/Time";

const COLUMNS: Column<Delayed>[] = [
  { title: "Due", cell: (row) => <Time at={row.deliver_at} />, class: "wide" },
  { title: "Due in", cell: (row) => age(Math.max(0, Date.parse(row.deliver_at) - Date.now()) / 1000) },
  { title: "Topic", cell: ({ topic }) => <Chips items={topic ? [topic] : []} empty={NONE} /> },
  { title: "Handle", cell: (row) => <code>{row.handle}</code>, class: "fill wide" },
  { title: "Partition", cell: (row) => row.partition, class: "number wide" },
  { title: "Messages", cell: (row) => count(row.messages), class: "number wide" },
  { title: "Size", cell: (row) => bytes(row.bytes), class: "number wide" },
];

export function DelayedMessages({ queue }: { queue: string }) {
  const path = `${queuePath(queue)}/delayed`;
  const page = usePages<Page & { delayed: Delayed[] }>(path, {}, ({ delayed }) => delayed, POLL_MS);
  const cancel = (row: Delayed) => {
    const submit = () => send("DELETE", `${path}/${encodeURIComponent(row.handle)}`).then(() => "Cancelled the delivery.");
    openDialog(
      <FormDialog title="Cancel this delivery?" action="Delete" danger submit={submit}>
        <p>
          This permanently deletes {plural(row.messages, "message")} due at <Time at={row.deliver_at} />.
        </p>
      </FormDialog>,
    );
  };
  const actions: Column<Delayed> = {
    title: "Actions",
    header: "",
    cell: (row) => <button onClick={() => cancel(row)}>Cancel</button>,
    class: "number",
  };
  const columns = useGrants(queue)("produce") ? [...COLUMNS, actions] : COLUMNS;
  const empty = (
    <Empty title="No delayed messages">
      <p>A message that is published with a delay waits here until it is due.</p>
    </Empty>
  );
  return (
    <div class="card">
      <Loaded from={page}>
        {({ delayed }) => <Table rows={delayed} rowKey={(row) => row.handle} columns={columns} paging={page} empty={empty} />}
      </Loaded>
    </div>
  );
}
