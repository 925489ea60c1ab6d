import type { VNode } from "preact";
import { useRef } from "preact/hooks";
import { useGrants } from "../api/grants";
import { usePages } from "../api/pages";
import { POLL_MS, useLoader } from "../api/resource";
import type { Content } from "../api/parts";
import type { DelayedPage, DelayedPut } from "../api/types";
import { bytes, count, NONE } from "../lib/format";
import { keyCell, valueCell } from "../messages/MessageTable";
import { Badge } from "../ui/Badge";
import { Empty, Loaded } from "../ui/states";
import { Table, type Column } from "../ui/Table";
import { cancelColumn } from "./CancelDelayed";
import { DUE, DUE_IN, nameCell, namedKeyCell, TOPIC } from "./delayedColumns";
import { DelayedDetails } from "./DelayedDetails";
import { delayedPath, identityOf, isSchedule, readPut } from "./delayedPuts";

/** The broker reads a whole put to return its first message, so larger ones are loaded only when their row is opened. */
const MAX_PREVIEW_BYTES = 64 * 1024;

const markedName = (row: DelayedPut): VNode => (
  <span class="lines">
    {row.name ? nameCell(row) : !isSchedule(row) && <span class="muted">{NONE}</span>}
    {isSchedule(row) && <Badge state="schedule" />}
  </span>
);

const NAME: Column<DelayedPut> = { title: "Name", cell: markedName, class: "brief" };
const KEY: Column<DelayedPut> = { title: "Key", cell: (row) => row.name && namedKeyCell(row), class: "wide brief" };
const MESSAGES: Column<DelayedPut> = { title: "Messages", cell: (row) => count(row.messages), class: "number wide" };
/** For callers who may not read messages. The others find these in a row's details. */
const STORAGE: Column<DelayedPut>[] = [
  { title: "Handle", cell: (row) => <code>{row.handle}</code>, class: "fill wide" },
  { title: "Partition", cell: (row) => row.partition, class: "number wide" },
  { title: "Size", cell: (row) => bytes(row.bytes), class: "number wide" },
];

interface Preview {
  handle: string;
  first?: Content;
}

/** The key and value of each put's first message, loaded once per handle. A schedule keeps its preview while the next loads. */
function useContentColumns(queue: string, rows: DelayedPut[]): Column<DelayedPut>[] {
  const known = useRef(new Map<string, Preview>());
  const small = rows.filter((row) => row.bytes <= MAX_PREVIEW_BYTES);
  const preview = async (row: DelayedPut): Promise<Preview> => {
    const old = known.current.get(identityOf(row));
    if (old?.first && old.handle === row.handle) return old;
    // The put may have been released since it was listed.
    const content = await readPut(queue, row, 1).catch(() => undefined);
    return { handle: row.handle, first: content?.messages[0] };
  };
  const load = async () => {
    const entry = async (row: DelayedPut) => [identityOf(row), await preview(row)] as const;
    known.current = new Map(await Promise.all(small.map(entry)));
  };
  useLoader(small.map(({ handle }) => handle).join(), load, null);
  const cell = (render: typeof keyCell, otherwise: (row: DelayedPut) => string) => (row: DelayedPut) => {
    const first = known.current.get(identityOf(row))?.first;
    return first ? render(first) : <span class="muted">{otherwise(row)}</span>;
  };
  const firstKey = cell(keyCell, () => "");
  const width = rows.some((row) => row.name) ? "wide brief" : "wide";
  return [
    { ...TOPIC, class: width },
    { title: "Key", cell: (row) => (row.name ? namedKeyCell(row) : firstKey(row)), class: width },
    { title: "Value", cell: cell(valueCell, (row) => (small.includes(row) ? "" : "Open the row to see it")), class: "fill" },
  ];
}

export function DelayedMessages({ queue }: { queue: string }) {
  const page = usePages<DelayedPage>(delayedPath(queue), {}, ({ delayed }) => delayed, POLL_MS);
  const rows = page.data?.delayed ?? [];
  const may = useGrants(queue);
  const content = useContentColumns(queue, may("consume") ? rows : []);
  const hasNames = rows.some((row) => row.name);
  const columns = [
    DUE,
    DUE_IN,
    ...(hasNames || rows.some(isSchedule) ? [NAME] : []),
    ...(may("consume") ? content : [...(hasNames ? [{ ...TOPIC, class: "wide brief" }, KEY] : [TOPIC]), ...STORAGE]),
    // The names need the room more than a count that is always 1.
    ...(hasNames && rows.every((row) => row.messages === 1) ? [] : [MESSAGES]),
    ...(may("produce") ? [cancelColumn(queue)] : []),
  ];
  const details = may("consume") ? (row: DelayedPut) => <DelayedDetails queue={queue} put={row} /> : undefined;
  const empty = (
    <Empty title="No delayed messages">
      <p>A message that is published with a delay waits here until it is due.</p>
    </Empty>
  );
  return (
    <div class="card">
      <Loaded from={page}>
        {() => <Table rows={rows} rowKey={identityOf} columns={columns} details={details} paging={page} empty={empty} />}
      </Loaded>
    </div>
  );
}
