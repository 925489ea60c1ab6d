// Refuses options that a call would otherwise ignore. Types do not catch those in JavaScript, or in an object that is not a literal.

import type { ClientOptions } from "./client";
import type { QueueOptions } from "./declare";
import type { BusyOptions } from "./errors";
import type { FilterOptions } from "./filter";
import type { JobStatusOptions } from "./job-status";
import type { TlsOptions } from "./net/credentials";
import type { CallOptions } from "./net/link";
import type { ProducerOptions } from "./producer/producer";
import type { MessageOptions, PutOptions } from "./put";
import type { ScanOptions } from "./scan";
import type { ListOptions, TaskCallOptions } from "./tasks/manager";
import type { DeclareOptions, EnqueueOptions, JobOptions, ScheduleOptions, TaskOptions } from "./tasks/task";
import type { TasksOptions } from "./tasks/tasks";
import type { SubscribeOptions, WorkerOptions } from "./worker/subscription";

/** Makes the compiler check that a list has exactly the options of its type. */
type Names<Options> = Record<keyof Options, true>;

const CALL: Names<CallOptions> = { signal: true, timeoutMs: true };
const TASK_CALL: Names<TaskCallOptions> = { task: true, ...CALL };
const QUEUE: Names<QueueOptions> = { partitions: true, ttlMs: true };
const FILTER: Names<FilterOptions> = { topics: true, topicPrefixes: true, match: true, partitions: true };
const SCHEDULE: Names<ScheduleOptions> = { cron: true, timeZone: true, everyMs: true };
const WORKER: Names<WorkerOptions> = { concurrency: true, options: true, drainTimeoutMs: true, stopOnHang: true, signal: true };
const PUT = {
  idempotencyKey: true,
  key: true,
  headers: true,
  delayMs: true,
  deliverAt: true,
  name: true,
  ifPending: true,
  ...SCHEDULE,
} as const;
const JOB: Names<JobOptions> = { ...PUT, transaction: true, unique: true };
const DECLARE: Names<DeclareOptions> = { unique: true };
const TASK: Names<TaskOptions<never>> = {
  ...DECLARE,
  attempts: true,
  retryMinMs: true,
  retryMaxMs: true,
  timeoutMs: true,
  expiresMs: true,
  missed: true,
  slots: true,
  parse: true,
};
const TASKS: Names<TasksOptions> = {
  ...QUEUE,
  dedupWindowMs: true,
  client: true,
  timeoutMs: true,
  around: true,
  logger: true,
  lossyArguments: true,
};
const CLIENT: Names<ClientOptions> = {
  url: true,
  tls: true,
  token: true,
  tokenFile: true,
  timeoutMs: true,
  connectTimeoutMs: true,
  logger: true,
  onError: true,
};

const KNOWN = {
  Busy: { retryAfterMs: true, cause: true } satisfies Names<BusyOptions>,
  Client: CLIENT,
  Reject: { cause: true },
  Tasks: TASKS,
  cancel: CALL,
  cancelJob: CALL,
  close: CALL,
  counts: TASK_CALL,
  declare: DECLARE,
  enqueue: { ...JOB, ...CALL } satisfies Names<EnqueueOptions>,
  enqueueMany: CALL,
  enqueueManyWithIds: CALL,
  ensureQueue: { ...QUEUE, ...CALL },
  explain: CALL,
  flush: CALL,
  job: JOB,
  jobStatus: { subscriber: true, ...CALL } satisfies Names<JobStatusOptions>,
  jobs: { ...TASK_CALL, key: true } satisfies Names<ListOptions>,
  lag: CALL,
  pause: TASK_CALL,
  producer: { retryForMs: true, bufferBytes: true } satisfies Names<ProducerOptions>,
  put: { ...PUT, partition: true, ...CALL } satisfies Names<PutOptions>,
  retryJob: CALL,
  run: WORKER,
  scan: { ...FILTER, start: true, stop: true, skipDamaged: true, ...CALL } satisfies Names<ScanOptions>,
  schedules: CALL,
  send: { key: true, headers: true, partition: true, ...CALL } satisfies Names<MessageOptions>,
  status: CALL,
  subscribe: { ...WORKER, ...FILTER, start: true } satisfies Names<SubscribeOptions>,
  task: { ...TASK, ...SCHEDULE },
  tls: { caFile: true, certFile: true, keyFile: true } satisfies Names<TlsOptions>,
  unpause: TASK_CALL,
  wait: CALL,
};

/** An option that is undefined counts as absent. This allocates nothing, since it runs for every message. */
export function checkOptions<Options extends object>(call: keyof typeof KNOWN, options: Options): Options {
  const known: Record<string, unknown> = KNOWN[call];
  if (typeof options !== "object" || options === null) {
    throw new TypeError(`the options of ${call} must be an object, with any of: ${Object.keys(known).join(", ")}`);
  }
  for (const name in options) {
    const value = options[name];
    if (value === undefined) continue;
    if (known[name] !== true) throw new TypeError(`${call} has no option ${name}. It takes: ${Object.keys(known).join(", ")}`);
    // A cause is whatever was thrown.
    if (value === null && name !== "cause") throw new TypeError(`the option ${name} of ${call} is null: leave it out, or use undefined`);
  }
  return options;
}
