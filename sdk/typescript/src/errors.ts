// The errors that the SDK throws, and the outcomes that a handler throws.

import { inspect } from "node:util";
import { checkNumber } from "./check";
import { checkOptions } from "./options";

/** In the order of their numbers, from 1. */
const BROKER_CODES = [
  "INVALID",
  "NOT_FOUND",
  "EXISTS",
  "WRONG_STATE",
  "TOO_LARGE",
  "OFFLINE",
  "NO_SPACE",
  "BUSY",
  "FAILED",
  "UNAUTHENTICATED",
  "FORBIDDEN",
] as const;
// In the order of their numbers, from 1. The number 4 is unused.
const REASONS = ["NOT_OWNER", "NO_SESSION", "EARLIER_FAILED", undefined, "NOT_STORED"] as const;

/**
 * A broker's error code, as described in `docs/errors.md`, or one of the SDK's own. Later versions may add codes.
 *
 * | The SDK's code | Meaning |
 * |---|---|
 * | `NETWORK` | No broker could be reached, or the connection was lost |
 * | `TIMEOUT` | A call or a wait took too long |
 * | `CERTIFICATE` | The client or the broker does not accept the other's certificate |
 * | `UNSUPPORTED` | The broker does not know a method that the call needs, and has to be upgraded |
 * | `CLOSED` | The client or the producer is closed |
 * | `BUFFER_FULL` | Too many sends are waiting |
 * | `DAMAGED` | A scan has skipped damaged messages |
 * | `HUNG` | Abandoned jobs that have not returned fill all slots of a worker, or one has ended a worker with `stopOnHang` |
 * | `INTERNAL` | The SDK has failed, or a reply was incomplete |
 */
export type ErrorCode =
  | (typeof BROKER_CODES)[number]
  | "NETWORK"
  | "CERTIFICATE"
  | "TIMEOUT"
  | "UNSUPPORTED"
  | "CLOSED"
  | "BUFFER_FULL"
  | "DAMAGED"
  | "HUNG"
  | "INTERNAL"
  | (string & {});

/** A case of a broker's error code. Later versions may add reasons. */
export type ErrorReason = NonNullable<(typeof REASONS)[number]> | (string & {});

export interface ErrorDetails {
  reason?: ErrorReason | undefined;
  retryable?: boolean | undefined;
  maybeStored?: boolean | undefined;
  cause?: unknown;
}

/** A call failed. Invalid arguments throw `TypeError` or `RangeError` instead. */
export class HQueueError extends Error {
  override readonly name = "HQueueError";
  /** What went wrong. Compare this rather than the message. */
  readonly code: ErrorCode;
  /** A special case of the code, if the broker has named one. */
  readonly reason: ErrorReason | undefined;
  /** Whether the same call can succeed later. */
  readonly retryable: boolean;
  /** Whether the call may have taken effect despite the error. */
  readonly maybeStored: boolean;

  constructor(code: ErrorCode, message: string, details: ErrorDetails = {}) {
    super(message, details.cause === undefined ? undefined : { cause: details.cause });
    this.code = code;
    this.reason = details.reason;
    this.retryable = details.retryable ?? false;
    this.maybeStored = details.maybeStored ?? false;
  }
}

/** The options of {@link Busy}. */
export interface BusyOptions {
  /** Replaces the subscriber's backoff. Only the messages that are ordered after this one wait with it. */
  retryAfterMs?: number | undefined;
  /** The error that led to this one. */
  cause?: unknown;
}

/** Thrown by a handler: deliver the message again later, without counting an attempt. */
export class Busy extends Error {
  override readonly name = "Busy";
  /** How long the message waits, or undefined for the subscriber's backoff. */
  readonly retryAfterMs: number | undefined;

  constructor(reason?: string, options: BusyOptions = {}) {
    super(reason, checkOptions("Busy", options));
    const ms = options.retryAfterMs;
    // A time that was computed from a deadline may have passed already.
    this.retryAfterMs = ms === undefined ? undefined : Math.ceil(checkNumber("retryAfterMs", Math.max(ms, 0), 0));
  }
}

/** Thrown by a handler: the message can never be consumed. The reason is stored with its dead letter. */
export class Reject extends Error {
  override readonly name = "Reject";

  constructor(reason?: string, options: { cause?: unknown } = {}) {
    super(reason, checkOptions("Reject", options));
  }
}

export function brokerError(number: number, message: string, reasonNumber = 0): HQueueError {
  const code = BROKER_CODES[number - 1] ?? "FAILED";
  const reason = REASONS[reasonNumber - 1];
  const isUncertain = code === "OFFLINE" || code === "BUSY" || code === "FAILED";
  const isTurnedAway = code === "OFFLINE" ? reason === "NOT_OWNER" || reason === "NO_SESSION" : reason === "EARLIER_FAILED";
  const didNothing = isTurnedAway || reason === "NOT_STORED";
  return new HQueueError(code, message, { reason, retryable: isUncertain || code === "NO_SPACE", maybeStored: isUncertain && !didNothing });
}

export function unknownMethod(address: string, method: string): HQueueError {
  return new HQueueError("UNSUPPORTED", `the broker at ${address} is too old: it has no method ${method}; upgrade it`);
}

export function asHQueueError(error: unknown): HQueueError {
  if (error instanceof HQueueError) return error;
  return new HQueueError("INTERNAL", `the SDK failed: ${describe(error)}`, { maybeStored: true, cause: error });
}

export function withMaybeStored(error: HQueueError, maybeStored: boolean): HQueueError {
  if (error.maybeStored === maybeStored) return error;
  return new HQueueError(error.code, error.message, { ...error, maybeStored, cause: error.cause });
}

export function hasCode(error: unknown, ...codes: ErrorCode[]): boolean {
  return error instanceof HQueueError && codes.includes(error.code);
}

/** Whether the SDK retries this error by itself. */
export function isTransient(error: unknown): boolean {
  return hasCode(error, "OFFLINE", "BUSY", "NETWORK", "TIMEOUT");
}

/** Whether a worker cannot work until its credentials or settings change. A missing or disabled queue is waited out instead. */
export function isRefusal(error: HQueueError): boolean {
  return !error.retryable && error.code !== "NOT_FOUND" && error.code !== "WRONG_STATE";
}

/** One line about anything that was thrown, even a value that cannot be converted to a string. */
export function describe(thrown: unknown): string {
  try {
    const isPlain = typeof thrown === "object" && thrown !== null && (!thrown.toString || thrown.toString === Object.prototype.toString);
    // Nested objects are left out, because they often hold requests with credentials.
    return isPlain ? inspect(thrown, { depth: 0, breakLength: Infinity }) : String(thrown);
  } catch {
    return "an error without a description";
  }
}
