// Retry and Cancel for jobs that are named by their ids.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { send, toError } from "../api/client";
import { useGrants } from "../api/grants";
import type { Owner } from "../api/parts";
import { refresh } from "../api/resource";
import type { JobChange, JobStatus } from "../api/types";
import { plural } from "../lib/format";
import { jobPath, queryString } from "../lib/paths";
import { FormDialog } from "../ui/FormDialog";
import { GrantButton } from "../ui/GrantButton";
import { openDialog, toast } from "../ui/overlays";
import { Warnings } from "../ui/states";
import { changeable, grantFor, SCHEDULED_IS_SHARED, VERB_LABELS, type Verb } from "./states";

const DONE: Record<Verb, string> = { retry: "Retried", cancel: "Cancelled" };

/** Throws if the job's state no longer allows it. */
async function change({ queue, name }: Owner, verb: Verb, id: string): Promise<void> {
  const { applied, state } = await send<JobChange>("POST", `${jobPath(queue, id)}/${verb}${queryString({ subscriber: name })}`);
  if (!applied) throw new Error(`Job ${id} was not ${DONE[verb].toLowerCase()}, because its state is ${state}.`);
}

function effectOf(verb: Verb, jobs: JobStatus[]): string {
  const has = (state: string): boolean => jobs.some((job) => job.state === state);
  if (verb === "retry")
    return has("scheduled") ? "A scheduled job runs now, instead of when it is due." : "A worker runs each as soon as it can.";
  const interruption = has("running") ? " A running job is interrupted, but may have done part of its work." : "";
  return `A cancelled job is skipped, and cannot be retried.${interruption} ${has("scheduled") ? SCHEDULED_IS_SHARED : ""}`;
}

interface Change {
  owner: Owner;
  verb: Verb;
  jobs: JobStatus[];
}

/** A failure does not stop the other jobs, and submitting again repeats only those that failed. */
function ChangeDialog({ owner, verb, jobs }: Change): VNode {
  const [remaining, setRemaining] = useState(jobs);
  const [failures, setFailures] = useState<string[]>([]);
  const subject = jobs.length === 1 ? `job ${jobs[0]?.job_id}` : plural(jobs.length, "job");
  const submit = async (): Promise<string> => {
    const failed = new Map<JobStatus, string>();
    for (const job of remaining)
      await change(owner, verb, job.job_id).catch((error: unknown) => failed.set(job, toError(error).message));
    const messages = [...new Set(failed.values())];
    setRemaining([...failed.keys()]);
    setFailures(jobs.length > 1 ? messages : []);
    if (!failed.size) return `${DONE[verb]} ${subject}.`;
    throw new Error(jobs.length > 1 ? `${DONE[verb]} ${jobs.length - failed.size} of ${subject}.` : messages[0]);
  };
  const label = VERB_LABELS[verb];
  return (
    <FormDialog
      title={`${label} ${subject}?`}
      action={`${label} ${jobs.length === 1 ? "job" : "jobs"}`}
      dismiss="Close"
      danger={verb === "cancel"}
      submit={submit}
    >
      <p>{effectOf(verb, jobs)}</p>
      <Warnings items={failures} />
    </FormDialog>
  );
}

function ChangeButton({ owner, verb, jobs: candidates, isSelection }: Change & { isSelection?: boolean }): VNode | null {
  const jobs = changeable(verb, candidates, owner.name);
  const [first] = jobs;
  const mayOperate = useGrants(owner.queue)("operate");
  if (!first) return null;
  const action = mayOperate ? "operate" : grantFor(verb, first);
  const retryNow = (): Promise<void> =>
    change(owner, verb, first.job_id)
      .then(
        () => toast(`${DONE[verb]} job ${first.job_id}.`),
        (error: unknown) => toast(toError(error).message, "bad"),
      )
      .then(refresh);
  // Only a job that has failed is harmless to run, so that alone needs no question.
  const needsQuestion = verb === "cancel" || first.state === "scheduled" || isSelection;
  return (
    <GrantButton
      needs={{ action, queue: owner.queue, subscriber: action === "consume" ? owner.name : undefined }}
      onClick={needsQuestion ? () => openDialog(<ChangeDialog owner={owner} verb={verb} jobs={jobs} />) : retryNow}
    >
      {VERB_LABELS[verb]}
      {isSelection && ` ${jobs.length} selected`}
    </GrantButton>
  );
}

/** The buttons that apply to at least one of `jobs`. */
export const ChangeButtons = (props: Omit<Change, "verb"> & { isSelection?: boolean }): VNode => (
  <>
    <ChangeButton verb="retry" {...props} />
    <ChangeButton verb="cancel" {...props} />
  </>
);
