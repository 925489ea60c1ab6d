// Waits for the end of a job, with one long poll after the other.

import { describe, HQueueError, isTransient } from "../errors";
import * as F from "../fields";
import { decodeJobStatus, type JobState, type JobStatus } from "../job-status";
import { patienceMs } from "../net/connection";
import type { Link } from "../net/link";
import { MAX_BACKOFF_MS, now } from "../time";
import { resultOf } from "../wire/framing";
import { Writer } from "../wire/writer";

/** A broker holds a call no longer. */
const MAX_POLL_MS = 20_000;
/** The answer to the last poll arrives after the deadline. Retries end up to one pause early, so they need this much to reach it. */
const GRACE_MS = MAX_BACKOFF_MS;
const UNFINISHED = new Set<JobState>(["scheduled", "queued", "running", "retrying"]);

export interface AwaitedJob {
  readonly queue: string;
  readonly subscriber: string;
  readonly jobId: string;
}

export async function awaitJob(link: Link, job: AwaitedJob, timeoutMs: number, signal: AbortSignal | undefined): Promise<JobStatus> {
  const deadline = now() + timeoutMs;
  const timedOut = (why: string, cause?: unknown) => {
    return new HQueueError("TIMEOUT", `waited ${timeoutMs} ms for job ${job.jobId}: ${why}`, { retryable: true, cause });
  };
  for (;;) {
    const status = await poll(link, job, deadline, signal).catch((error: unknown) => {
      throw isTransient(error) ? timedOut(describe(error), error) : error;
    });
    if (!UNFINISHED.has(status.state)) return status;
    if (now() >= deadline) throw timedOut(`it is still ${status.state}`);
  }
}

function poll(link: Link, job: AwaitedJob, deadline: number, signal: AbortSignal | undefined): Promise<JobStatus> {
  const remainingMs = () => Math.max(Math.ceil(deadline - now()), 0);
  return link.retrying(true, { signal, timeoutMs: remainingMs() + GRACE_MS }, async (connection, retriesEnd) => {
    const waitMs = Math.min(remainingMs(), MAX_POLL_MS);
    const args = new Writer()
      .data(F.AWAIT_JOB_ARGS_QUEUE_NAME, job.queue)
      .data(F.AWAIT_JOB_ARGS_JOB_ID, job.jobId)
      .data(F.AWAIT_JOB_ARGS_SUBSCRIBER, job.subscriber)
      .i32(F.AWAIT_JOB_ARGS_WAIT_MS, waitMs);
    // Silence counts against the broker only once the poll is over.
    const answerBy = Math.min(now() + waitMs + patienceMs(0), retriesEnd);
    return decodeJobStatus(resultOf(await connection.call("awaitJob", args.finish(), answerBy, { signal })));
  });
}
