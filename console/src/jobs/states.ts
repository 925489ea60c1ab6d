// The states of a job, and what can be done in each.
import type { Action } from "../api/grants";
import type { JobStatus } from "../api/types";
import { WORKER_SUBSCRIBERS } from "../lib/paths";

export const LISTED_STATES = ["scheduled", "queued", "running", "retrying", "succeeded", "dead", "skipped"];
/** The broker counts the jobs in these two states together. */
export const PENDING_STATES = ["retrying", "queued"];

export type Verb = "retry" | "cancel";
export const VERB_LABELS: Record<Verb, string> = { retry: "Retry", cancel: "Cancel" };

/** Any other reason is shown as it is. */
const REASONS: Record<string, string> = {
  no_subscriber: "no worker has ever started",
  no_endpoint: "no worker is connected",
  no_worker: "no worker has this task",
  earlier_job: "behind a retrying job of its key",
  key_busy: "behind a running job of its key",
  slots_full: "all workers are busy",
  backlog: "waits its turn",
  backoff: "waits for its next attempt",
  deferred: "asked to run later",
  dead_letter_queue: "being stored",
  letter_gone: "dropped",
  no_letter: "cannot be retried",
  expires: "too late to run",
  duplicate: "an equal job has run",
  missed: "a newer run is due",
};

export const describeReason = (reason: string): string => REASONS[reason] ?? reason.replaceAll("_", " ");

/** A scheduled job belongs to all subscribers, and the broker changes it only for those of workers. */
export const changesScheduled = (subscriber: string): boolean => WORKER_SUBSCRIBERS.includes(subscriber);
export const SCHEDULED_IS_SHARED = "If the queue has other subscribers, a cancelled scheduled job does not reach them either.";

function applies(verb: Verb, { state, reason }: JobStatus, subscriber: string): boolean {
  if (state === "scheduled") return changesScheduled(subscriber);
  if (state === "dead") return verb === "cancel" ? reason === "blocked" : reason !== "letter_gone" && reason !== "no_letter";
  return state === "retrying" || (verb === "cancel" && (state === "queued" || state === "running"));
}

/** The jobs that `verb` would change. */
export const changeable = <J extends JobStatus>(verb: Verb, jobs: J[], subscriber: string): J[] =>
  jobs.filter((job) => applies(verb, job, subscriber));

export function grantFor(verb: Verb, { state }: JobStatus): Action {
  if (verb === "retry") return "operate";
  return state === "scheduled" ? "produce" : "consume";
}
