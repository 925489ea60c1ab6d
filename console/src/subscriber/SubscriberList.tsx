import type { ComponentChildren } from "preact";
import { useContext, useState } from "preact/hooks";
import { allows, Grants } from "../api/grants";
import { useResource } from "../api/resource";
import type { AllSubscribers, ListedSubscriber } from "../api/types";
import { age, count, NONE } from "../lib/format";
import { queuePath, subscriberPath } from "../lib/paths";
import { runsTasks } from "../tasks/subscribers";
import { Badge } from "../ui/Badge";
import { Card } from "../ui/layout";
import { openDialog } from "../ui/overlays";
import { useSelection } from "../ui/selection";
import { Empty, ErrorNotice, Notice } from "../ui/states";
import { numberColumn, Table, type Column } from "../ui/Table";
import { fullName, RedriveMany, ResumeMany, UnpauseMany } from "./BulkActions";
import { lagText } from "./lag";

/** How many subscribers a page polls. The broker sends those in trouble first, and the filter finds the others. */
export const LISTED = 100;
export const LIST_POLL_MS = 5000;
/** A search waits for a pause in typing, because the broker has to look at every subscriber. */
const TYPING_MS = 300;

const COLUMNS: Column<ListedSubscriber>[] = [
  {
    title: "Subscriber",
    cell: ({ queue, name }) => (
      <a class="name" href={`#${subscriberPath(queue, name)}`} title={name}>
        {name}
      </a>
    ),
    sortBy: ({ name }) => name,
  },
  { title: "State", cell: ({ state }) => <Badge state={state} />, sortBy: ({ state }) => state },
  { title: "Lag", cell: lagText, sortBy: (row) => row.lag_messages, class: "number" },
  numberColumn(
    "Oldest",
    (row) => row.lag_seconds,
    (seconds) => (seconds ? age(seconds) : NONE),
    "wide",
  ),
  numberColumn("Delivered", (row) => row.delivered, count, "wide"),
  numberColumn("Dead letters", (row) => row.dead_letters, count, "wide"),
  {
    title: "Note",
    cell: ({ problems }) => (
      <span class="muted" title={problems?.[0]?.text}>
        {problems?.[0]?.text}
      </span>
    ),
    class: "fill wide",
  },
];

const QUEUE: Column<ListedSubscriber> = {
  title: "Queue",
  cell: ({ queue }) => (
    <a class="clipped" href={`#${queuePath(queue)}`} title={queue}>
      {queue}
    </a>
  ),
  sortBy: ({ queue }) => queue,
};

interface Props {
  title: string;
  rows: ListedSubscriber[];
  /** How many subscribers there are, of which `rows` may be only a part. */
  total: number;
  /** Absent for the subscribers of all queues. */
  queue?: string;
  actions?: ComponentChildren;
}

export function SubscriberList({ title, rows: firstRows, total, queue, actions }: Props) {
  const [filter, setFilter] = useState("");
  const [wantsAll, setWantsAll] = useState(false);
  const query = new URLSearchParams({ filter, ...(queue && { queue }), ...(!wantsAll && { limit: String(LISTED) }) });
  const needsMore = total > firstRows.length && (filter.trim() !== "" || wantsAll);
  const more = useResource<AllSubscribers>(needsMore ? `/subscribers?${query.toString()}` : null, LIST_POLL_MS, TYPING_MS);
  const rows = more.data?.subscribers ?? firstRows;
  const matching = more.data?.totals.subscribers ?? (needsMore ? 0 : total);
  const showsQueue = queue === undefined;
  const words = filter.toLowerCase().split(/\s+/);
  const shown = rows.filter((row) => {
    const name = (showsQueue ? fullName(row) : row.name).toLowerCase();
    return words.every((word) => name.includes(word) || word === row.state);
  });
  const grants = useContext(Grants);
  const mayChange = ({ queue }: ListedSubscriber) => allows(grants, "admin", queue);
  const labels = { all: "Select all that match", row: (row: ListedSubscriber) => `Select ${fullName(row)}` };
  const [selected, checkboxes] = useSelection(shown.filter(mayChange), fullName, labels);
  const paused = selected.filter((row) => row.state === "paused");
  const running = selected.filter((row) => row.state !== "paused");
  // Dead jobs are retried on the page of their tasks.
  const withLetters = selected.filter((row) => row.dead_letters > 0 && !runsTasks(row));
  const columns = showsQueue ? COLUMNS.toSpliced(1, 0, QUEUE) : [...COLUMNS];
  if (shown.some(mayChange)) columns.unshift({ ...checkboxes, cell: (row) => mayChange(row) && checkboxes.cell(row) });

  const controls = (
    <>
      {paused.length > 0 && (
        <button onClick={() => openDialog(<UnpauseMany subscribers={paused} />)}>Unpause {paused.length} selected</button>
      )}
      {running.length > 0 && (
        <button onClick={() => openDialog(<ResumeMany subscribers={running} />)}>Resume {running.length} selected</button>
      )}
      {withLetters.length > 0 && (
        <button onClick={() => openDialog(<RedriveMany subscribers={withLetters} />)}>
          Redrive {withLetters.length} with dead letters
        </button>
      )}
      <input
        type="search"
        aria-label="Filter subscribers"
        placeholder="Filter by name or state"
        onInput={(event) => setFilter(event.currentTarget.value)}
      />
      {actions}
    </>
  );
  const empty = total ? (
    <Empty icon="search" title={needsMore && !more.data ? "Searching" : "No subscriber matches"} />
  ) : (
    <Empty title="No subscribers">
      <p>A subscriber has a queue's messages pushed to its consumer or webhook.</p>
    </Empty>
  );
  return (
    <Card title={title} actions={controls}>
      <ErrorNotice error={more.error} />
      {matching > rows.length && (
        <Notice tone="neutral">
          These are {count(rows.length)} of {count(matching)} subscribers: those that are not active, and then those with the
          largest lag. <button onClick={() => setWantsAll(true)}>List all</button>
        </Notice>
      )}
      <Table rows={shown} rowKey={fullName} columns={columns} empty={empty} />
    </Card>
  );
}
