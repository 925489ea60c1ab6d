import type { ComponentChildren } from "preact";
import { useContext, useState } from "preact/hooks";
import { allows, Grants } from "../api/grants";
import type { ListedSubscriber } from "../api/types";
import { age, count, NONE } from "../lib/format";
import { queuePath, subscriberPath } from "../lib/paths";
import { Badge } from "../ui/Badge";
import { Card } from "../ui/layout";
import { openDialog } from "../ui/overlays";
import { useSelection } from "../ui/selection";
import { Empty } from "../ui/states";
import { numberColumn, Table, type Column } from "../ui/Table";
import { fullName, RedriveMany, ResumeMany } from "./BulkActions";
import { diagnose, lagText } from "./diagnosis";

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
    cell: (row) => (
      <span class="muted" title={diagnose(row)}>
        {diagnose(row)}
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
  showsQueue?: boolean;
  actions?: ComponentChildren;
}

export function SubscriberList({ title, rows, showsQueue, actions }: Props) {
  const [filter, setFilter] = useState("");
  const words = filter.toLowerCase().split(/\s+/);
  const shown = rows.filter((row) => {
    const name = (showsQueue ? fullName(row) : row.name).toLowerCase();
    return words.every((word) => name.includes(word) || word === row.state);
  });
  const grants = useContext(Grants);
  const mayChange = ({ queue }: ListedSubscriber) => allows(grants, "admin", queue);
  const labels = { all: "Select all that match", row: (row: ListedSubscriber) => `Select ${fullName(row)}` };
  const [selected, checkboxes] = useSelection(shown.filter(mayChange), fullName, labels);
  const withLetters = selected.filter((row) => row.dead_letters > 0);
  const columns = showsQueue ? COLUMNS.toSpliced(1, 0, QUEUE) : [...COLUMNS];
  if (shown.some(mayChange)) columns.unshift({ ...checkboxes, cell: (row) => mayChange(row) && checkboxes.cell(row) });

  const controls = (
    <>
      {selected.length > 0 && (
        <button onClick={() => openDialog(<ResumeMany subscribers={selected} />)}>Resume {selected.length} selected</button>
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
  const empty = rows.length ? (
    <Empty icon="search" title="No subscriber matches" />
  ) : (
    <Empty title="No subscribers">
      <p>A subscriber has a queue's messages pushed to its consumer or webhook.</p>
    </Empty>
  );
  return (
    <Card title={title} actions={controls}>
      <Table rows={shown} rowKey={fullName} columns={columns} empty={empty} />
    </Card>
  );
}
