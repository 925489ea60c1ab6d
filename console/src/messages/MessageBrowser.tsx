import type { VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { usePages } from "../api/pages";
import { useLoader } from "../api/resource";
import type { MessagePage, QueueDescription } from "../api/types";
import { FormValues, onSubmit } from "../lib/form";
import { queryString, queuePath, type Query } from "../lib/paths";
import { navigate } from "../lib/router";
import { typographyWarning } from "../lib/typography";
import { withLocalZone } from "../lib/units";
import { Field } from "../ui/Field";
import { Icon } from "../ui/Icon";
import { Empty, Loaded, Warnings } from "../ui/states";
import { LiveTail } from "./LiveTail";
import { MessageTable } from "./MessageTable";
import { resolvePosition } from "./position";

/** The filters are kept in the URL, so a search can be shared. */
export function MessageBrowser({ queue, params }: { queue: QueueDescription; params: URLSearchParams }) {
  const form = useRef<HTMLFormElement>(null);
  const [searches, setSearches] = useState(0);
  useLayoutEffect(() => form.current?.reset(), [String(params)]);

  const param = (name: string) => params.get(name) ?? "";
  const field = (name: string) => ({ name, initial: param(name) });
  const live = params.has("live");
  const filter = {
    topic: param("topic"),
    topic_prefix: param("topic_prefix"),
    match: params.getAll("match"),
    key: param("key"),
    contains: param("contains"),
    partition: param("partition"),
  };
  const range = { from: param("from"), to: param("to"), order: param("order") || "newest" };
  const texts = {
    From: range.from,
    To: range.to,
    Topic: filter.topic,
    "Topic prefix": filter.topic_prefix,
    Headers: filter.match.join("\n"),
    Key: filter.key,
    Contains: filter.contains,
  };
  const warnings = Object.entries(texts).flatMap(([label, text]) => typographyWarning(label, text) ?? []);
  const search = (values: FormValues, tail = false) => {
    const time = (name: string) => withLocalZone(values.text(name));
    const mode = tail ? { live: 1 } : { from: time("from"), to: time("to"), order: values.text("order") };
    const query = queryString({
      topic: values.raw("topic"),
      topic_prefix: values.raw("topic_prefix"),
      match: values.lines("match"),
      key: values.raw("key"),
      contains: values.raw("text"),
      partition: values.text("partition"),
      ...mode,
    });
    if (query.slice(1) === String(params)) setSearches(searches + 1);
    else navigate(`${queuePath(queue.name)}/messages${query}`);
  };
  return (
    <div class="card">
      <form class="filters" role="search" ref={form} onSubmit={onSubmit(search)}>
        {/* A field named "contains" would hide the form element's method of that name. */}
        <Field label="Contains" name="text" initial={filter.contains} placeholder="Text in a value or header" />
        <Field label="From" {...field("from")} placeholder="-10m, a time or an id" />
        <Field label="To" {...field("to")} placeholder="Now" />
        <Field label="Topic" {...field("topic")} placeholder="Any" />
        <Field label="Topic prefix" {...field("topic_prefix")} placeholder="Any" />
        <Field label="Headers" name="match" rows={1} initial={filter.match.join("\n")} placeholder="name=value" />
        <Field label="Key" {...field("key")} placeholder="Any" />
        <Field label="Partition" {...field("partition")} type="number" min={0} max={queue.partitions - 1} placeholder="All" />
        <Field
          label="Order"
          {...field("order")}
          choices={[
            ["", "Newest first"],
            ["oldest", "Oldest first"],
          ]}
        />
        <div class="actions">
          <button>
            <Icon name="search" />
            Search
          </button>
          <button type="button" aria-pressed={live} onClick={() => form.current && search(new FormValues(form.current), !live)}>
            <Icon name="play" />
            Live tail
          </button>
        </div>
      </form>
      <Warnings items={warnings} />
      {live ? (
        <LiveTail key={String(params)} queue={queue.name} filter={filter} />
      ) : (
        <Search key={searches} queue={queue.name} query={{ ...filter, ...range }} />
      )}
    </div>
  );
}

type RangeQuery = Query & Record<"from" | "to" | "partition", string>;

/** A job id at either end of the range selects its partition. */
async function resolveRange(queue: string, query: RangeQuery): Promise<Query> {
  const resolved = { ...query };
  for (const end of ["from", "to"] as const) {
    const selected = resolved.partition ? [Number(resolved.partition)] : undefined;
    const { position, partition } = await resolvePosition(queue, query[end], selected);
    resolved[end] = position;
    if (partition !== undefined) resolved.partition = String(partition);
  }
  return resolved;
}

function Search({ queue, query }: { queue: string; query: RangeQuery }): VNode {
  const resolved = useLoader(queue + queryString(query), () => resolveRange(queue, query), null);
  return <Loaded from={resolved}>{(range) => <Results queue={queue} query={range} />}</Loaded>;
}

function Results({ queue, query }: { queue: string; query: Query }) {
  const page = usePages<MessagePage>(`${queuePath(queue)}/messages`, query, ({ messages }) => messages, null);
  const empty = page.next ? (
    <Empty icon="search" title="No match so far">
      <p>Choose Next to keep searching, or narrow the time range.</p>
    </Empty>
  ) : (
    <Empty title={page.previous ? "No more messages" : "No messages"}>
      <p>Change the filters, or start the live tail to wait for new messages.</p>
    </Empty>
  );
  return (
    <Loaded from={page}>
      {({ messages, warnings }) => (
        <>
          <Warnings items={warnings} />
          <MessageTable queue={queue} rows={messages} paging={page} empty={empty} />
        </>
      )}
    </Loaded>
  );
}
