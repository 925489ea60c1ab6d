// The calls that inspect and control the jobs of one queue. Their rules are the broker's.

import { HQueueError } from "../errors";
import * as F from "../fields";
import { decodeJobStatus, fetchJobStatus, type JobState, type JobStatus } from "../job-status";
import type { Data } from "../message";
import type { CallOptions } from "../net/link";
import { dateOf } from "../put";
import type { Session } from "../session";
import { resultOf } from "../wire/framing";
import type { Struct } from "../wire/reader";
import { Writer } from "../wire/writer";
import { awaitJob } from "./wait";

export const SUBSCRIBER = "tasks";
/** Few enough that a caller who wants only the first jobs causes no long search. */
const PAGE_JOBS = 100;

/** The options of `Tasks.counts`, `Tasks.pause` and `Tasks.unpause`. */
export interface TaskCallOptions extends CallOptions {
  /** The name of one task. By default the call applies to all. */
  task?: string | undefined;
}

/** The options of `Tasks.jobs`. `timeoutMs` applies to each page of jobs. */
export interface ListOptions extends TaskCallOptions {
  /** Selects the jobs with this key. An empty one selects those without a key. */
  key?: Data | undefined;
}

/** The result of `Tasks.counts`. */
export interface JobCounts {
  /** Delayed jobs, without schedules. It is undefined for one task, because they are not counted by task. */
  readonly scheduled: number | undefined;
  /** Jobs that wait for their turn. */
  readonly queued: number;
  /** Jobs that a worker has started. */
  readonly running: number;
  /** Jobs that wait for another attempt. */
  readonly retrying: number;
  /** Dead letters. */
  readonly dead: number;
  /** Whether all tasks are paused, or the one that was counted. */
  readonly isPaused: boolean;
}

/** An item of `Tasks.jobs`. The broker cuts its texts to 256 bytes. */
export interface ListedJob {
  /** The id for `Tasks.retryJob`, `Tasks.cancelJob` and `Tasks.wait`. */
  readonly jobId: string;
  /** The name of its task. */
  readonly task: string;
  /** Its key, if it has one. It needs the grant `consume`. */
  readonly key: string | undefined;
  /** The start of its JSON, for display. It needs the grant `consume`. */
  readonly arguments: string | undefined;
  /** When it entered the queue. A scheduled job has not yet. */
  readonly queuedAt: Date | undefined;
  /** What `Tasks.status` says about it. */
  readonly status: JobStatus;
}

export interface JobPage {
  readonly jobs: readonly ListedJob[];
  /** If it is set, there may be more jobs, even after an empty page. */
  readonly cursor?: string | undefined;
}

/** What a recording has to answer in a broker's place. */
export type Managing = Pick<Manager, keyof Manager>;

export class Manager {
  readonly #session: Session;
  readonly #queue: string;

  constructor(session: Session, queue: string) {
    this.#session = session;
    this.#queue = queue;
  }

  status(jobId: string, options: CallOptions): Promise<JobStatus> {
    return fetchJobStatus(this.#session.queries, this.#queue, jobId, { ...options, subscriber: SUBSCRIBER });
  }

  wait(jobId: string, timeoutMs: number, signal: AbortSignal | undefined): Promise<JobStatus> {
    this.#session.checkOpen();
    const job = { queue: this.#queue, subscriber: SUBSCRIBER, jobId };
    return this.#session.waits.use(signal, (link) => awaitJob(link, job, timeoutMs, signal));
  }

  async cancelJob(jobId: string, options: CallOptions): Promise<boolean> {
    const args = new Writer()
      .data(F.CANCEL_JOB_ARGS_QUEUE_NAME, this.#queue)
      .data(F.CANCEL_JOB_ARGS_JOB_ID, jobId)
      .data(F.CANCEL_JOB_ARGS_SUBSCRIBER, SUBSCRIBER);
    return resultOf(await this.#session.queries.call("cancelJob", args.finish(), true, options)).bool(F.JOB_CHANGE_APPLIED);
  }

  async retryJob(jobId: string, options: CallOptions): Promise<boolean> {
    const args = new Writer()
      .data(F.RETRY_JOB_ARGS_QUEUE_NAME, this.#queue)
      .data(F.RETRY_JOB_ARGS_JOB_ID, jobId)
      .data(F.RETRY_JOB_ARGS_SUBSCRIBER, SUBSCRIBER);
    // It is not repeatable, because the job may have died again since the first call.
    return resultOf(await this.#session.queries.call("retryJob", args.finish(), false, options)).bool(F.JOB_CHANGE_APPLIED);
  }

  async counts(options: TaskCallOptions): Promise<JobCounts> {
    const args = new Writer()
      .data(F.COUNT_JOBS_ARGS_QUEUE_NAME, this.#queue)
      .data(F.COUNT_JOBS_ARGS_SUBSCRIBER, SUBSCRIBER)
      .data(F.COUNT_JOBS_ARGS_TASK, options.task ?? "");
    const counts = resultOf(await this.#session.queries.call("countJobs", args.finish(), true, options));
    return {
      scheduled: counts.number(F.JOB_COUNTS_SCHEDULED),
      queued: counts.number(F.JOB_COUNTS_QUEUED) ?? 0,
      running: counts.number(F.JOB_COUNTS_RUNNING) ?? 0,
      retrying: counts.number(F.JOB_COUNTS_RETRYING) ?? 0,
      dead: counts.number(F.JOB_COUNTS_DEAD) ?? 0,
      isPaused: counts.bool(F.JOB_COUNTS_IS_PAUSED),
    };
  }

  page(state: JobState, cursor: string, options: ListOptions): Promise<JobPage> {
    const selector = new Writer().data(F.JOB_SELECTOR_TOPIC, options.task).data(F.JOB_SELECTOR_KEY, options.key);
    const args = new Writer()
      .data(F.LIST_JOBS_BY_STATE_ARGS_QUEUE_NAME, this.#queue)
      .data(F.LIST_JOBS_BY_STATE_ARGS_SUBSCRIBER, SUBSCRIBER)
      .data(F.LIST_JOBS_BY_STATE_ARGS_STATE, state)
      .struct(F.LIST_JOBS_BY_STATE_ARGS_SELECTOR, selector.finish())
      .data(F.LIST_JOBS_BY_STATE_ARGS_CURSOR, cursor)
      .i32(F.LIST_JOBS_BY_STATE_ARGS_LIMIT, PAGE_JOBS)
      .finish();
    return this.#session.queries.retrying(true, options, async (connection, deadline, { signal }) => {
      return decodePage(resultOf(await connection.call("listJobsByState", args, deadline, { signal, patienceMs: Infinity })));
    });
  }

  /** Each pair of methods has the same arguments. */
  async setPaused(isPaused: boolean, options: TaskCallOptions): Promise<void> {
    const verb = isPaused ? "pause" : "unpause";
    const { task } = options;
    const args = new Writer().data(F.PAUSE_TOPICS_ARGS_QUEUE_NAME, this.#queue).data(F.PAUSE_TOPICS_ARGS_SUBSCRIBER, SUBSCRIBER);
    if (task !== undefined) args.dataList(F.PAUSE_TOPICS_ARGS_TOPICS, [task]);
    await this.#session.queries.call(task === undefined ? `${verb}Subscriber` : `${verb}Topics`, args.finish(), true, options);
  }
}

/** An incomplete page is an error that the call retries, so that no job is left out silently. */
function decodePage(page: Struct): JobPage {
  const warnings = page.texts(F.JOB_PAGE_WARNINGS);
  if (warnings.length > 0) throw new HQueueError("OFFLINE", warnings.join("; "), { retryable: true });
  return { jobs: page.structs(F.JOB_PAGE_JOBS).map(decodeListed), cursor: page.text(F.JOB_PAGE_CURSOR) };
}

function decodeListed(job: Struct): ListedJob {
  const status = job.struct(F.LISTED_JOB_STATUS);
  if (!status) throw new HQueueError("INTERNAL", "the broker's reply lacks the status of a job");
  return {
    jobId: status.text(F.JOB_STATUS_JOB_ID) ?? "",
    task: job.text(F.LISTED_JOB_TASK) ?? "",
    key: job.text(F.LISTED_JOB_KEY),
    arguments: job.text(F.LISTED_JOB_ARGUMENTS),
    queuedAt: dateOf(job.number(F.LISTED_JOB_QUEUED_AT_MS)),
    status: decodeJobStatus(status),
  };
}
