/**
 * The TypeScript SDK for HQueue. The manual's page `docs/typescript.md` has examples.
 *
 * {@link Tasks} defines, enqueues and runs background jobs. For other messages, {@link connect} returns a {@link Client}, which has a
 * {@link Queue} for each name. The module `hqueue-sdk/testing` starts a broker for a test.
 *
 * Invalid arguments cause a `TypeError` or a `RangeError`. That includes an option that the call does not have, or that is `null`.
 * An aborted call rejects with its signal's reason, and a bulk enqueue with an {@link EnqueueManyError}. Any other failure is an
 * {@link HQueueError}.
 *
 * The SDK installs no signal handler. It works under the fake timers of test runners, whether they are installed before or after it is
 * imported. Its timeouts and retries go on in real time, and advancing the fake clock makes them due sooner.
 *
 * @module hqueue-sdk
 */

export { Client, type ClientOptions, connect } from "./client";
export type { QueueOptions } from "./declare";
export { Busy, type BusyOptions, type ErrorCode, type ErrorReason, HQueueError, Reject } from "./errors";
export type { FilterOptions } from "./filter";
export type { Position } from "./id";
export type { JobState, JobStatus, JobStatusOptions } from "./job-status";
export type { Logger } from "./log";
export type { Data, Message } from "./message";
export type { TlsOptions } from "./net/credentials";
export type { CallOptions } from "./net/link";
export type { Producer, ProducerOptions, Sent } from "./producer/producer";
export type { MessageOptions, PutOptions, Receipt } from "./put";
export type { Queue } from "./queue";
export type { ScanOptions } from "./scan";
export type { Explanation, Lag, Schedule, Standing } from "./status";
export type { JobCounts, ListedJob, ListOptions, TaskCallOptions } from "./tasks/manager";
export { EnqueueManyError, type JobFailure } from "./tasks/many";
export type { Recording } from "./tasks/recording";
export type {
  DeclaredTask,
  DeclareOptions,
  EnqueueOptions,
  Job,
  JobOptions,
  ScheduleOptions,
  Task,
  TaskContext,
  TaskHandler,
  TaskHook,
  TaskOptions,
  Transaction,
} from "./tasks/task";
export { Tasks, type TasksOptions } from "./tasks/tasks";
export type { WorkerState } from "./worker/mail";
export type { Handler, HandlerContext } from "./worker/runner";
export type { SubscribeOptions, WorkerOptions } from "./worker/subscription";
export type { Worker } from "./worker/worker";
