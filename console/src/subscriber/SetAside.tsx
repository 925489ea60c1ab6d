import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { get, send } from "../api/client";
import { POLL_MS, useLoader } from "../api/resource";
import type { CancelledJobs, SkippedJobs, SubscriberDetails } from "../api/types";
import type { FormValues } from "../lib/form";
import { count, plural } from "../lib/format";
import { queryString, queuePath, subscriberPath } from "../lib/paths";
import { Field } from "../ui/Field";
import { FormDialog } from "../ui/FormDialog";
import { openDialog } from "../ui/overlays";
import { ErrorNotice } from "../ui/states";
import { describeSelector, type Selector } from "./selector";

interface Props {
  queue: string;
  name: string;
  selector: Selector;
}

const amount = (jobs: number, noun: string, isPartial?: boolean | null): string =>
  (isPartial ? "at least " : "") + plural(jobs, noun);

/**
 * Estimates how many of the skipped jobs are not dead letters yet. Counting them would read the whole backlog, so this compares the
 * status with the one before the skip. The lag ends the wait if letters are dropped meanwhile, or if a running job succeeds.
 */
function stillToStore(skipped: number, before: SubscriberDetails, now: SubscriberDetails): number {
  const stored = now.dead_letters - before.dead_letters;
  return Math.max(0, Math.min(skipped, skipped - stored, now.lag_messages));
}

/** Returns the sentence that reports it. */
async function cancelDelayed(queue: string, selector: Selector): Promise<string> {
  let cancelled = 0;
  let kept = 0;
  let cursor: CancelledJobs["cursor"];
  do {
    const step: CancelledJobs = await send("POST", `${queuePath(queue)}/cancel-delayed${queryString({ cursor })}`, selector);
    cancelled += step.messages;
    kept += step.schedules + step.mixed;
    cursor = step.cursor;
  } while (cursor);
  return (
    `Cancelled ${plural(cancelled, "delayed job")}.` + (kept ? " Schedules, and puts that also have other jobs, were kept." : "")
  );
}

function SetAside({ queue, name, selector }: Props): VNode {
  const path = subscriberPath(queue, name);
  const preview = useLoader(path, () => send<SkippedJobs>("POST", `${path}/skip-jobs?dry_run=true`, selector), null);
  const [progress, setProgress] = useState<{ stored: number; total: number }>();

  const submit = async (values: FormValues, closed: AbortSignal): Promise<string> => {
    // This comes first, so that a job that is released meanwhile is skipped.
    const cancelled = values.text("delayed") === "cancel" ? await cancelDelayed(queue, selector) : "";
    const before = await get<SubscriberDetails>(path);
    // It is sent only once, because a repeat would also skip the jobs that have arrived since.
    const { messages, remaining, partial } = await send<SkippedJobs>("POST", `${path}/skip-jobs`, selector);
    let left = remaining;
    while (left > 0 && !closed.aborted) {
      setProgress({ stored: messages - left, total: messages });
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
      // The broker goes on regardless, so a failed poll must not look like a failed skip.
      const now = await get<SubscriberDetails>(path).catch(() => undefined);
      if (now) left = Math.min(left, stillToStore(messages, before, now));
    }
    const jobs = `${amount(messages, "job", partial)} ${describeSelector(selector)}`;
    const skipped = left > 0 || partial ? `The broker goes on setting aside ${jobs}.` : `Set aside ${jobs}.`;
    return `${skipped} ${cancelled}`;
  };

  const found = preview.data;
  const jobs = found ? amount(found.messages, "job", found.partial) : "the jobs";
  return (
    <FormDialog
      title={`Set aside ${jobs} ${describeSelector(selector)}?`}
      disabled={!found?.messages && !found?.partial && !found?.delayed}
      action="Set aside"
      danger
      submit={submit}
    >
      <p>
        They become dead letters of {name}, which you can redrive or drop. Those that a worker already has may finish. Other jobs
        go on, and so do those that are enqueued after you confirm.
      </p>
      {!found && !preview.error && <p class="muted">Counting the jobs…</p>}
      <ErrorNotice error={preview.error} />
      {(!!found?.delayed || found?.delayed_partial) && (
        <Field
          label="Delayed jobs"
          name="delayed"
          choices={[
            ["keep", "Keep them"],
            ["cancel", "Cancel them"],
          ]}
          hint={`The count leaves out ${amount(found.delayed ?? 0, "delayed job", found.delayed_partial)}. Cancelling deletes them for all subscribers, without a dead letter.`}
        />
      )}
      {progress && (
        <>
          <progress value={progress.stored} max={progress.total} aria-label="Jobs set aside" />
          <p class="muted">
            {count(progress.stored)} of {count(progress.total)} are dead letters, and the rest will not be sent. The broker goes
            on if you close this.
          </p>
        </>
      )}
    </FormDialog>
  );
}

export const SetAsideButton = (props: Props): VNode => (
  <button onClick={() => openDialog(<SetAside {...props} />)}>Set aside</button>
);
