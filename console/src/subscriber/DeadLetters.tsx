import { useState } from "preact/hooks";
import { useGrants } from "../api/grants";
import { usePages } from "../api/pages";
import type { DeadLetter, DeadLetterPage } from "../api/types";
import type { FormValues } from "../lib/form";
import { bothEnds, ERROR_CHARS, timeOfId } from "../lib/format";
import { subscriberPath, type Query } from "../lib/paths";
import { withLocalZone } from "../lib/units";
import { refOf, topicOf } from "../messages/content";
import { keyCell, valueCell } from "../messages/MessageTable";
import { MessageDetails } from "../messages/Payload";
import { TopicField, topicLabel, type TopicFilter } from "../tasks/TopicField";
import { Field } from "../ui/Field";
import { Card, Chips } from "../ui/layout";
import { openDialog } from "../ui/overlays";
import { SearchForm } from "../ui/SearchForm";
import { useSelection } from "../ui/selection";
import { Empty, Loaded, Notice, Warnings } from "../ui/states";
import { Table, type Column } from "../ui/Table";
import { Time } from "../ui/Time";
import { Trace } from "../ui/Trace";
import { DropLetters, Redrive } from "./Redrive";

const LETTERS_POLL_MS = 5000;

const letterColumns = (tasks?: string[]): Column<DeadLetter>[] => [
  { title: "Published", cell: ({ id }) => <Time at={timeOfId(id)} />, class: "wide" },
  { title: topicLabel(tasks), cell: (letter) => <Chips items={[topicOf(letter)]} />, class: "wide brief" },
  { title: "Key", cell: keyCell, class: "wide brief" },
  {
    title: "Value and error",
    cell: (letter) => (
      <>
        {valueCell(letter)}
        <p class="muted">{bothEnds(letter.last_error, ERROR_CHARS)}</p>
      </>
    ),
    class: "fill",
  },
  { title: "Partition", cell: (letter) => letter.partition, class: "number wide" },
  { title: "Attempts", cell: (letter) => letter.attempts, class: "number wide" },
];

function readFilter(values: FormValues): Query | undefined {
  const time = (name: string) => withLocalZone(values.text(name));
  const fields = {
    error: values.raw("error"),
    topic: values.raw("topic"),
    key: values.raw("key"),
    from: time("from"),
    to: time("to"),
  };
  const given = Object.entries(fields).filter(([, value]) => value);
  return given.length ? Object.fromEntries(given) : undefined;
}

/** The filter that the list starts with. */
type Initial = TopicFilter & { jobKey?: string };

const LetterSearch = ({ topic, tasks, jobKey, onChange }: Initial & { onChange: (filter?: Query) => void }) => (
  <SearchForm search={(values) => onChange(readFilter(values))}>
    <Field label="Error" name="error" exact="name" placeholder="Text in the error" />
    <TopicField topic={topic} tasks={tasks} />
    <Field label="Key" name="key" exact="name" initial={jobKey} placeholder="Any" />
    <Field label="From" name="from" placeholder="-10m or a time" />
    <Field label="To" name="to" placeholder="Now" />
  </SearchForm>
);

export function DeadLetters({
  queue,
  name,
  total,
  topic,
  tasks,
  jobKey,
}: Initial & { queue: string; name: string; total: number }) {
  const path = subscriberPath(queue, name);
  const [filter, setFilter] = useState<Query | undefined>(topic || jobKey ? { topic, key: jobKey } : undefined);
  const page = usePages<DeadLetterPage>(`${path}/dead-letters`, filter ?? {}, (listing) => listing.dead_letters, LETTERS_POLL_MS);
  const rows = page.data?.dead_letters ?? [];
  const [selected, checkboxes] = useSelection(rows, refOf, { all: "Select this page", row: ({ id }) => `Select ${id}` });
  const isAdmin = useGrants(queue)("admin");

  const target = { path, name, total, filter, letters: selected.length ? selected : undefined };
  const scope = selected.length ? `${selected.length} selected` : filter ? "matching" : "all";
  const actions = (
    <>
      <button class="danger" onClick={() => openDialog(<DropLetters {...target} />)}>
        Drop {scope}
      </button>
      {!tasks && (
        <button class="primary" onClick={() => openDialog(<Redrive {...target} />)}>
          Redrive {scope}
        </button>
      )}
    </>
  );
  const redrive = (letter: DeadLetter) => (
    <button onClick={() => openDialog(<Redrive {...target} letters={[letter]} />)}>Redrive</button>
  );
  const columns = isAdmin ? [checkboxes, ...letterColumns(tasks)] : letterColumns(tasks);
  // Dead jobs are retried from the list of jobs.
  if (isAdmin && !tasks) columns.push({ title: "Actions", header: "", cell: redrive });
  const details = (letter: DeadLetter) => (
    <>
      <Notice tone="bad">
        Dead-lettered at <Time at={letter.since} />
        <p>
          <code>{letter.last_error}</code>
        </p>
      </Notice>
      {letter.trace && <Trace text={letter.trace} open />}
      <MessageDetails queue={queue} message={letter} />
    </>
  );
  const empty =
    page.previous || page.next || page.data?.warnings ? (
      <Empty title="No dead letters on this page" />
    ) : filter ? (
      <Empty icon="search" title="No dead letter matches" />
    ) : (
      <Empty icon="check" title="No dead letters">
        <p>Messages that {name} rejects or keeps failing on are kept here.</p>
      </Empty>
    );
  return (
    <Card title="Dead letters" actions={isAdmin && rows.length > 0 && actions}>
      {(total > 0 || filter) && <LetterSearch topic={topic} tasks={tasks} jobKey={jobKey} onChange={setFilter} />}
      <Warnings items={page.data?.warnings} />
      <Loaded from={page}>
        {() => <Table rows={rows} rowKey={refOf} columns={columns} details={details} paging={page} empty={empty} />}
      </Loaded>
    </Card>
  );
}
