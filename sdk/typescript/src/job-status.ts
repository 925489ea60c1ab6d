// What has become of a job. The broker chooses the state, and the SDK passes it on.

import { checkText } from "./check";
import * as F from "./fields";
import type { CallOptions, Link } from "./net/link";
import { dateOf } from "./put";
import { resultOf } from "./wire/framing";
import type { Struct } from "./wire/reader";
import { Writer } from "./wire/writer";

/** What has become of a job. `docs/job-rules.md` describes each state. */
export type JobState = "scheduled" | "queued" | "running" | "retrying" | "succeeded" | "dead" | "skipped" | "unknown";

/** The result of `Tasks.status` and `Client.jobStatus`. */
export interface JobStatus {
  /** What has become of the job. */
  readonly state: JobState;
  /** One word that says more about the state, such as `paused` or `expires`. Brokers may add values. */
  readonly reason?: string | undefined;
  /** The attempts so far, including one that is running. */
  readonly attempts: number;
  /** The error of the last failed attempt, unless the job has succeeded since. It needs the `monitor` grant. */
  readonly error?: string | undefined;
  /** The worker or the URL of the latest attempt. It needs the `monitor` grant. */
  readonly worker?: string | undefined;
  /** When the latest attempt began. */
  readonly startedAt?: Date | undefined;
  /** When the job succeeded, became a dead letter or was skipped. */
  readonly finishedAt?: Date | undefined;
  /** When a scheduled job, or the next attempt, is due. */
  readonly dueAt?: Date | undefined;
  /** The subscriber that this is about. */
  readonly subscriber?: string | undefined;
}

/** The options of `Client.jobStatus`. */
export interface JobStatusOptions extends CallOptions {
  /** The subscriber to report on. By default, it is the one that has made the least progress with this message. */
  subscriber?: string | undefined;
}

/** Only the broker checks the form of the id, so that later versions can add forms. */
export function checkJobId(jobId: string | undefined): string {
  if (jobId !== undefined) return checkText("jobId", jobId);
  throw new TypeError("jobId is undefined: a copy of a receipt has none, and a job in a transaction has one only in its handler");
}

export async function fetchJobStatus(link: Link, queue: string, jobId: string, options: JobStatusOptions): Promise<JobStatus> {
  const args = new Writer()
    .data(F.GET_JOB_STATUS_ARGS_QUEUE_NAME, checkText("the name of a queue", queue))
    .data(F.GET_JOB_STATUS_ARGS_JOB_ID, jobId)
    .data(F.GET_JOB_STATUS_ARGS_SUBSCRIBER, options.subscriber === undefined ? "" : checkText("subscriber", options.subscriber));
  return decodeJobStatus(resultOf(await link.call("getJobStatus", args.finish(), true, options)));
}

export function decodeJobStatus(status: Struct): JobStatus {
  return {
    state: status.text(F.JOB_STATUS_STATE) as JobState,
    reason: status.text(F.JOB_STATUS_REASON),
    attempts: status.number(F.JOB_STATUS_ATTEMPTS) ?? 0,
    error: status.text(F.JOB_STATUS_ERROR),
    worker: status.text(F.JOB_STATUS_WORKER),
    startedAt: dateOf(status.number(F.JOB_STATUS_STARTED_AT_MS)),
    finishedAt: dateOf(status.number(F.JOB_STATUS_FINISHED_AT_MS)),
    dueAt: dateOf(status.number(F.JOB_STATUS_DUE_AT_MS)),
    subscriber: status.text(F.JOB_STATUS_SUBSCRIBER),
  };
}
