import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { useGrants } from "../api/grants";
import { usePagesOf } from "../api/pages";
import type { Owner } from "../api/parts";
import { POLL_MS, refresh } from "../api/resource";
import type { SubscriberDetails } from "../api/types";
import type { FormValues } from "../lib/form";
import { queryString, subscriberPath } from "../lib/paths";
import { navigate } from "../lib/router";
import type { TaskRow } from "../tasks/rows";
import { Field } from "../ui/Field";
import { SearchForm } from "../ui/SearchForm";
import { useSelection } from "../ui/selection";
import { Empty, Loaded, Warnings } from "../ui/states";
import { Table } from "../ui/Table";
import { ChangeAllButton } from "./ChangeAll";
import { ChangeButtons } from "./ChangeJobs";
import { jobColumns } from "./jobColumns";
import { listPath, readJobs, type JobFilter } from "./listing";
import { changesScheduled, LISTED_STATES, PENDING_STATES } from "./states";

/** The broker reads the jobs of other tasks and keys too, to find those of a filter. */
const FILTERED_POLL_MS = 10_000;

interface Props {
  owner: Owner;
  filter: JobFilter;
  tasks: TaskRow[];
}

/** For a URL without a state: the most urgent ones that have jobs. */
function firstStates({ task }: JobFilter, tasks: TaskRow[], subscriber?: SubscriberDetails): string[] {
  if (!subscriber) return ["queued"];
  const { dead_letters, workload } = tasks.find(({ topic }) => task && topic === task)?.figures ?? subscriber;
  if (dead_letters) return ["dead"];
  if (workload?.ready || workload?.waiting) return PENDING_STATES;
  return workload?.running ? ["running"] : ["succeeded"];
}

export function JobList({ owner, filter: given, tasks, subscriber }: Props & { subscriber?: SubscriberDetails }): VNode {
  // It is chosen once, so that the list stays while it is read.
  const [fallback] = useState(() => firstStates(given, tasks, subscriber));
  const filter = given.states.length ? given : { ...given, states: fallback };
  const path = listPath(owner, filter);
  const search = (values: FormValues): void => {
    const wanted = listPath(owner, { ...filter, task: values.raw("task"), key: values.raw("key") });
    if (wanted === path) refresh();
    else navigate(wanted);
  };
  const mayConsume = useGrants(owner.queue)("consume");
  return (
    <section class="card" aria-label="Jobs">
      <nav class="states" aria-label="States">
        {LISTED_STATES.map((state) => (
          <a
            key={state}
            href={`#${listPath(owner, { ...filter, states: [state] })}`}
            aria-current={filter.states.includes(state)}
          >
            {state}
          </a>
        ))}
      </nav>
      <SearchForm search={search} shows={queryString({ task: filter.task, key: filter.key })}>
        <Field
          label="Task"
          name="task"
          exact="name"
          initial={filter.task}
          suggestions={tasks.flatMap(({ topic }) => topic ?? [])}
          placeholder="Any"
        />
        {mayConsume && <Field label="Key" name="key" exact="name" initial={filter.key} placeholder="Any" />}
      </SearchForm>
      <Rows key={path} owner={owner} filter={filter} tasks={tasks} />
    </section>
  );
}

function Rows({ owner, filter, tasks }: Props): VNode {
  const { states, task, key } = filter;
  const page = usePagesOf(
    listPath(owner, filter),
    (cursor) => readJobs(owner, filter, cursor),
    ({ jobs }) => jobs,
    task || key ? FILTERED_POLL_MS : POLL_MS,
  );
  const rows = page.data?.jobs ?? [];
  const labels = { all: "Select this page", row: ({ job_id }: { job_id: string }) => `Select ${job_id}` };
  const [selected, checkboxes] = useSelection(rows, ({ job_id }) => job_id, labels);
  const areFinal = states.every((state) => state === "succeeded" || state === "skipped");
  const empty = page.next ? (
    <Empty icon="search" title="No match so far">
      <p>Next continues the search.</p>
    </Empty>
  ) : (
    <Empty title={`No ${page.previous ? "more " : ""}${states.join(" or ")} jobs${task || key ? " match" : ""}`} />
  );
  return (
    <>
      {!areFinal && (
        <div class="toolbar list-actions">
          {selected.length ? (
            <ChangeButtons owner={owner} jobs={selected} isSelection />
          ) : (
            <AllButtons owner={owner} filter={filter} tasks={tasks} />
          )}
        </div>
      )}
      <Warnings items={page.data?.warnings} />
      <Loaded from={page}>
        {() => (
          <Table
            rows={rows}
            rowKey={({ job_id }) => job_id}
            columns={areFinal ? jobColumns(owner) : [checkboxes, ...jobColumns(owner)]}
            paging={page}
            empty={empty}
          />
        )}
      </Loaded>
    </>
  );
}

function AllButtons({ owner, filter: { states, task, key }, tasks }: Props): VNode {
  const isFiltered = !!(task || key);
  const isDead = states.includes("dead");
  const chosen = tasks.filter(({ topic, figures }) => topic && (isFiltered ? topic === task : figures?.dead_letters));
  const selectors = isFiltered ? [{ topic: task, key }] : chosen.map(({ topic }) => ({ topic }));
  const mayRetry = isFiltered ? isDead || states.includes("retrying") : isDead && selectors.length > 0;
  const mayCancel = states.some((state) =>
    state === "scheduled" ? changesScheduled(owner.name) : state === "running" || PENDING_STATES.includes(state),
  );
  const letters = `#${subscriberPath(owner.queue, owner.name)}/dead-letters${queryString({ task, key })}`;
  return (
    <>
      {mayRetry && (
        <ChangeAllButton owner={owner} verb="retry" selectors={selectors} isPaused={chosen.some((row) => row.isPaused)} />
      )}
      {mayCancel && isFiltered && <ChangeAllButton owner={owner} verb="cancel" selectors={selectors} />}
      {mayCancel && !isFiltered && (
        <span class="muted">Select jobs, or search for a task or a key to cancel all of its jobs.</span>
      )}
      {isDead && (
        <a class="actions" href={letters}>
          Drop dead jobs
        </a>
      )}
    </>
  );
}
