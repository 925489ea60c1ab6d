import { useRef } from "preact/hooks";
import { get, send } from "../api/client";
import { useGrants } from "../api/grants";
import { usePages } from "../api/pages";
import { POLL_MS, useLoader, useResource } from "../api/resource";
import type { Content } from "../api/parts";
import type { DelayedMessages as DelayedContent, DelayedPage, DelayedPut } from "../api/types";
import { age, bytes, count, NONE, plural } from "../lib/format";
import { queuePath } from "../lib/paths";
import { keyCell, valueCell } from "../messages/MessageTable";
import { Payload } from "../messages/Payload";
import { FormDialog } from "../ui/FormDialog";
import { Chips } from "../ui/layout";
import { openDialog } from "../ui/overlays";
import { Empty, Loaded } from "../ui/states";
import { Table, type Column } from "../ui/Table";
import { Time } from "../ui/Time";

/** The broker reads a whole put to return its first message, so larger ones are loaded only when their row is opened. */
const MAX_PREVIEW_BYTES = 64 * 1024;
const MESSAGES_SHOWN = 10;

const WHEN: Column<DelayedPut>[] = [
  { title: "Due", cell: (row) => <Time at={row.deliver_at} />, class: "wide" },
  { title: "Due in", cell: (row) => age(Math.max(0, Date.parse(row.deliver_at) - Date.now()) / 1000) },
];
const TOPIC: Column<DelayedPut> = { title: "Topic", cell: ({ topic }) => <Chips items={topic ? [topic] : []} empty={NONE} /> };
const MESSAGES: Column<DelayedPut> = { title: "Messages", cell: (row) => count(row.messages), class: "number wide" };
/** For callers who may not read messages. The others find these in a row's details. */
const WITHOUT_CONTENT: Column<DelayedPut>[] = [
  TOPIC,
  { title: "Handle", cell: (row) => <code>{row.handle}</code>, class: "fill wide" },
  { title: "Partition", cell: (row) => row.partition, class: "number wide" },
  { title: "Size", cell: (row) => bytes(row.bytes), class: "number wide" },
];

const putPath = (path: string, { handle }: DelayedPut) => `${path}/${encodeURIComponent(handle)}`;

/** The key and value of each put's first message. A put never changes, so each is loaded once. */
function useContentColumns(path: string, rows: DelayedPut[]): Column<DelayedPut>[] {
  const known = useRef(new Map<string, Content | undefined>());
  const small = rows.filter((row) => row.bytes <= MAX_PREVIEW_BYTES);
  // The put may have been released since it was listed.
  const read = (row: DelayedPut) =>
    get<DelayedContent>(putPath(path, row), { limit: 1 }).then(
      ({ messages }) => messages[0],
      () => undefined,
    );
  const load = async () => {
    const entry = async (row: DelayedPut) => [row.handle, known.current.get(row.handle) ?? (await read(row))] as const;
    known.current = new Map(await Promise.all(small.map(entry)));
  };
  useLoader(small.map(({ handle }) => handle).join(), load, null);
  const cell = (render: typeof keyCell, otherwise: (row: DelayedPut) => string) => (row: DelayedPut) => {
    const first = known.current.get(row.handle);
    return first ? render(first) : <span class="muted">{otherwise(row)}</span>;
  };
  return [
    { ...TOPIC, class: "wide" },
    { title: "Key", cell: cell(keyCell, () => ""), class: "wide" },
    { title: "Value", cell: cell(valueCell, (row) => (small.includes(row) ? "" : "Open the row to see it")), class: "fill" },
  ];
}

function Details({ path, row }: { path: string; row: DelayedPut }) {
  return (
    <Loaded from={useResource<DelayedContent>(`${putPath(path, row)}?limit=${MESSAGES_SHOWN}`, null)}>
      {({ messages, more }) => (
        <>
          <p class="muted caption">
            Handle <code>{row.handle}</code>
            {more && `. Showing ${messages.length} of ${plural(row.messages, "message")}.`}
          </p>
          {messages.map((message, i) => (
            <Payload key={i} message={{ ...message, partition: row.partition }} />
          ))}
        </>
      )}
    </Loaded>
  );
}

export function DelayedMessages({ queue }: { queue: string }) {
  const path = `${queuePath(queue)}/delayed`;
  const page = usePages<DelayedPage>(path, {}, ({ delayed }) => delayed, POLL_MS);
  const cancel = (row: DelayedPut) => {
    const submit = () => send("DELETE", putPath(path, row)).then(() => "Cancelled the delivery.");
    openDialog(
      <FormDialog title="Cancel this delivery?" action="Delete" danger submit={submit}>
        <p>
          This permanently deletes {plural(row.messages, "message")} due at <Time at={row.deliver_at} />.
        </p>
      </FormDialog>,
    );
  };
  const actions: Column<DelayedPut> = {
    title: "Actions",
    header: "",
    cell: (row) => <button onClick={() => cancel(row)}>Cancel</button>,
    class: "number",
  };
  const may = useGrants(queue);
  const content = useContentColumns(path, (may("consume") && page.data?.delayed) || []);
  const columns = [...WHEN, ...(may("consume") ? content : WITHOUT_CONTENT), MESSAGES, ...(may("produce") ? [actions] : [])];
  const details = may("consume") ? (row: DelayedPut) => <Details path={path} row={row} /> : undefined;
  const empty = (
    <Empty title="No delayed messages">
      <p>A message that is published with a delay waits here until it is due.</p>
    </Empty>
  );
  return (
    <div class="card">
      <Loaded from={page}>
        {({ delayed }) => (
          <Table rows={delayed} rowKey={(row) => row.handle} columns={columns} details={details} paging={page} empty={empty} />
        )}
      </Loaded>
    </div>
  );
}
