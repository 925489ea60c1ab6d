import { useState } from "preact/hooks";
import { useGrants } from "../api/grants";
import { usePages } from "../api/pages";
import type { DeadLetter, Page } from "../api/types";
import { timeOfId } from "../lib/format";
import { subscriberPath } from "../lib/paths";
import { refOf, topicOf } from "../messages/content";
import { keyCell, valueCell } from "../messages/MessageTable";
import { MessageDetails } from "../messages/Payload";
import { Card, Chips } from "../ui/layout";
import { openDialog } from "../ui/overlays";
import { Empty, Loaded, Notice, Warnings } from "../ui/states";
import { Table, type Column } from "../ui/Table";
import { Time } from "../ui/Time";
import { DropLetters, Redrive } from "./Redrive";

const LETTERS_POLL_MS = 5000;

const COLUMNS: Column<DeadLetter>[] = [
  { title: "Published", cell: ({ id }) => <Time at={timeOfId(id)} />, class: "wide" },
  { title: "Topic", cell: (letter) => <Chips items={[topicOf(letter)]} />, class: "wide brief" },
  { title: "Key", cell: keyCell, class: "wide brief" },
  {
    title: "Value and error",
    cell: (letter) => (
      <>
        {valueCell(letter)}
        <p class="muted">{letter.last_error}</p>
      </>
    ),
    class: "fill",
  },
  { title: "Partition", cell: (letter) => letter.partition, class: "number wide" },
  { title: "Attempts", cell: (letter) => letter.attempts, class: "number wide" },
];

export function DeadLetters({ queue, name, total }: { queue: string; name: string; total: number }) {
  const path = `${subscriberPath(queue, name)}/dead-letters`;
  const page = usePages<Page & { dead_letters: DeadLetter[]; warnings?: string[] }>(
    path,
    {},
    (listing) => listing.dead_letters,
    LETTERS_POLL_MS,
  );
  const rows = page.data?.dead_letters ?? [];
  const [selected, checkboxes] = useSelection(rows);
  const isAdmin = useGrants(queue)("admin");

  const target = { path, name, total, letters: selected.length ? selected : undefined };
  const scope = selected.length ? `${selected.length} selected` : "all";
  const actions = (
    <>
      <button class="danger" onClick={() => openDialog(<DropLetters {...target} />)}>
        Drop {scope}
      </button>
      <button class="primary" onClick={() => openDialog(<Redrive {...target} />)}>
        Redrive {scope}
      </button>
    </>
  );
  const redrive = (letter: DeadLetter) => (
    <button onClick={() => openDialog(<Redrive {...target} letters={[letter]} />)}>Redrive</button>
  );
  const columns = isAdmin ? [checkboxes, ...COLUMNS, { title: "Actions", header: "", cell: redrive }] : COLUMNS;
  const details = (letter: DeadLetter) => (
    <>
      <Notice tone="bad">
        Dead-lettered at <Time at={letter.since} />
        <p>
          <code>{letter.last_error}</code>
        </p>
      </Notice>
      <MessageDetails queue={queue} message={letter} />
    </>
  );
  const empty =
    page.previous || page.next || page.data?.warnings ? (
      <Empty title="No dead letters on this page" />
    ) : (
      <Empty icon="check" title="No dead letters">
        <p>Messages that {name} rejects or keeps failing on are kept here.</p>
      </Empty>
    );
  return (
    <Card title="Dead letters" actions={isAdmin && rows.length > 0 && actions}>
      <Warnings items={page.data?.warnings} />
      <Loaded from={page}>
        {() => <Table rows={rows} rowKey={refOf} columns={columns} details={details} paging={page} empty={empty} />}
      </Loaded>
    </Card>
  );
}

/** Only visible rows count as selected. */
function useSelection(rows: DeadLetter[]): [DeadLetter[], Column<DeadLetter>] {
  const [refs, setRefs] = useState<string[]>([]);
  const selected = rows.filter((row) => refs.includes(refOf(row)));
  const checkbox = (label: string, group: DeadLetter[]) => {
    const checked = group.every((row) => selected.includes(row));
    const others = selected.filter((row) => !group.includes(row));
    return (
      <input
        type="checkbox"
        aria-label={label}
        checked={checked}
        onChange={() => setRefs((checked ? others : [...others, ...group]).map(refOf))}
      />
    );
  };
  return [
    selected,
    {
      title: "Select",
      header: checkbox("Select this page", rows),
      cell: (row) => checkbox(`Select ${row.id}`, [row]),
      class: "tight",
    },
  ];
}
