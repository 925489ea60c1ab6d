// The messages between the application's thread and the stream thread. Each worker has a channel of its own.

import type { MessagePort } from "node:worker_threads";
import { type ErrorDetails, HQueueError } from "../errors";
import type { Message } from "../message";
import type { Settings } from "../net/brokers";
import type { Failure } from "./push";
import type { Subscription, WorkerTask } from "./subscription";

/**
 * - `ACTIVE`: attached to every broker that owns one of its partitions.
 * - `CONNECTING`: a broker is out of reach, or the queue is missing.
 * - `REFUSED`: its credentials or settings are not accepted, or hung jobs fill all of its shared slots or all of a task's own.
 * - `STOPPING`: draining.
 * - `STOPPED`: it will handle nothing more.
 */
export type WorkerState = "ACTIVE" | "CONNECTING" | "REFUSED" | "STOPPING" | "STOPPED";

/** Sent to the stream thread's own port, to add a worker. */
export interface Hiring {
  port: MessagePort;
  settings: Settings;
  subscription: Subscription;
  starts: SharedArrayBuffer;
}

/** An array lists the slots that have a result in the shared memory. */
export type ToStreams =
  | number[]
  | { kind: "failed"; slot: number; consumed: number; failure: Failure }
  | { kind: "addTask"; task: WorkerTask }
  | { kind: "drain" }
  | { kind: "giveUp" };

/** `push` is a TPush in Latin-1. A tuple and a string are much cheaper to post than an object and a buffer. */
export type Offer = [slot: number, push: string, from: number, startBy: number];

export type FailedJob = Pick<Message, "topic" | "partition" | "id" | "jobId">;

/** All times are by the stream thread's clock. */
export type ToApplication =
  | { kind: "offers"; sentAt: number; offers: Offer[] }
  | { kind: "addSlots"; memory: SharedArrayBuffer }
  | { kind: "draining" }
  | { kind: "abandon"; slot: number; why: string }
  | { kind: "log"; level: "warn" | "error"; text: string }
  | { kind: "error"; error: PlainError; isLast: boolean }
  | { kind: "state"; state: WorkerState; disconnects: number }
  | { kind: "failedForGood"; job: FailedJob; why: string }
  | { kind: "attached" }
  | { kind: "stopped"; error?: PlainError };

/** An error loses its class and its properties on the way to another thread. */
export type PlainError = ErrorDetails & { code: string; message: string };

export function toPlain({ code, message, reason, retryable, maybeStored }: HQueueError): PlainError {
  return { code, message, reason, retryable, maybeStored };
}

export function fromPlain(error: PlainError): HQueueError {
  return new HQueueError(error.code, error.message, error);
}
