// Retry and Cancel for all jobs of a task or a key, after a count.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { send, toError } from "../api/client";
import type { Owner } from "../api/parts";
import { useLoader } from "../api/resource";
import type { CancelledJobs, ChangedJobs } from "../api/types";
import { count, plural } from "../lib/format";
import { queryString, queuePath, subscriberPath } from "../lib/paths";
import { SetAsideNotice } from "../subscriber/Redrive";
import { describeSelector, type Selector } from "../subscriber/selector";
import { FormDialog } from "../ui/FormDialog";
import { GrantButton } from "../ui/GrantButton";
import { openDialog } from "../ui/overlays";
import { ErrorNotice, Notice } from "../ui/states";
import { changesScheduled, SCHEDULED_IS_SHARED, VERB_LABELS, type Verb } from "./states";

interface Props {
  owner: Owner;
  verb: Verb;
  /** The broker needs a task or a key, so all dead jobs take a selector for each task. */
  selectors: Selector[];
  isPaused?: boolean;
}

interface Total {
  jobs: number;
  isExact: boolean;
  setAside: number;
}

const EFFECTS: Record<Verb, string> = {
  retry: "Dead jobs get new attempts, and retrying jobs run without waiting. Scheduled jobs keep their times.",
  cancel:
    "They are skipped, and cannot be retried. Running jobs may finish. Schedules stay, and so do jobs that are enqueued later.",
};

/** Yields the total after each request. */
async function* run({ owner, verb, selectors }: Props, isDryRun: boolean): AsyncGenerator<Total> {
  const path = `${subscriberPath(owner.queue, owner.name)}/${verb}-jobs`;
  let total = { jobs: 0, isExact: true, setAside: 0 };
  for (const selector of selectors) {
    let cursor: ChangedJobs["cursor"];
    do {
      const step: ChangedJobs = await send("POST", path + queryString({ dry_run: String(isDryRun), cursor }), selector);
      total = {
        jobs: total.jobs + step.jobs,
        isExact: total.isExact && step.exact,
        setAside: total.setAside + (step.set_aside ?? 0),
      };
      cursor = step.cursor;
      yield total;
    } while (cursor);
  }
}

async function countJobs(props: Props, signal: AbortSignal): Promise<Total | undefined> {
  let total;
  for await (total of run(props, true)) if (signal.aborted) break;
  return total;
}

async function countScheduled({ owner, selectors }: Props, signal: AbortSignal): Promise<number> {
  let jobs = 0;
  for (const selector of selectors) {
    let cursor: CancelledJobs["cursor"];
    do {
      const query = queryString({ dry_run: "true", cursor });
      const step: CancelledJobs = await send("POST", `${queuePath(owner.queue)}/cancel-delayed${query}`, selector);
      jobs += step.messages;
      cursor = step.cursor;
    } while (cursor && !signal.aborted);
  }
  return jobs;
}

/** A cancellation takes the jobs of every unfinished state, although a list or a figure shows only some. */
function CancelledStates({ total, scheduled }: { total: Total; scheduled?: number }): VNode {
  if (scheduled === undefined) return <p>These are the queued, running and retrying jobs. Scheduled jobs stay.</p>;
  return (
    <Notice tone={scheduled ? "warn" : "neutral"}>
      This takes {count(Math.max(0, total.jobs - scheduled))} queued, running or retrying, and {count(scheduled)} scheduled for
      later.
      {scheduled > 0 && ` ${SCHEDULED_IS_SHARED}`}
    </Notice>
  );
}

function ChangeAll(props: Props): VNode {
  const { owner, verb, selectors, isPaused } = props;
  const takesScheduled = verb === "cancel" && changesScheduled(owner.name);
  const preview = useLoader(
    "count",
    (signal) => Promise.all([countJobs(props, signal), takesScheduled ? countScheduled(props, signal) : undefined]),
    null,
  );
  const [found, scheduled] = preview.data ?? [];
  const { error } = preview;
  const [progress, setProgress] = useState<number>();
  const [only] = selectors;
  const scope = only && selectors.length === 1 ? describeSelector(only) : `of ${plural(selectors.length, "task")}`;
  const describe = ({ jobs, isExact }: Total): string => `${isExact ? "" : "at least "}${plural(jobs, "job")} ${scope}`;
  const done = verb === "retry" ? "Retried" : "Cancelled";
  // It goes on when the dialog is closed, and then reports in a toast.
  const submit = async (): Promise<string> => {
    let total: Total = { jobs: 0, isExact: true, setAside: 0 };
    try {
      for await (total of run(props, false)) setProgress(total.jobs);
    } catch (failure) {
      throw new Error(`${done} ${describe(total)}, and then stopped: ${toError(failure).message}`, { cause: failure });
    }
    return `${done} ${describe(total)}.${verb === "cancel" ? " Any that are running may finish." : ""}`;
  };
  const label = VERB_LABELS[verb];
  return (
    <FormDialog
      title={`${label} ${found ? describe(found) : `the jobs ${scope}`}?`}
      action={`${label} jobs`}
      dismiss="Close"
      danger={verb === "cancel"}
      disabled={!found || (!found.jobs && found.isExact)}
      submit={submit}
    >
      <p>{EFFECTS[verb]}</p>
      {verb === "cancel" && found && <CancelledStates total={found} scheduled={scheduled} />}
      {!found && !error && <p class="muted">Counting the jobs…</p>}
      <ErrorNotice error={error} />
      <SetAsideNotice jobs={found?.setAside} />
      {verb === "retry" && isPaused && <Notice tone="warn">The jobs of a paused task run when you unpause it.</Notice>}
      {progress !== undefined && <progress value={progress} max={found?.jobs} aria-label={done} />}
    </FormDialog>
  );
}

export const ChangeAllButton = (props: Props): VNode => (
  <GrantButton needs={{ action: "operate", queue: props.owner.queue }} onClick={() => openDialog(<ChangeAll {...props} />)}>
    {VERB_LABELS[props.verb]} all
  </GrantButton>
);
