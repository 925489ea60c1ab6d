// Turns what a handler has thrown into the failure that the broker is told.

import { inspect } from "node:util";
import { Busy, describe, Reject } from "../errors";
import { BUSY, FAILED, type Failure, REJECTED } from "./push";

/** The broker keeps no more than these. */
const MAX_REASON_BYTES = 1024;
const MAX_TRACE_BYTES = 4096;
const REASON_GAP = "…";
const TRACE_GAP = "\n...\n";
/** More would not fit into a reason. */
const MAX_ERRORS = 16;

export function failureOf(thrown: unknown): Failure {
  if (thrown instanceof Busy)
    return { kind: BUSY, reason: fitReason(describe(thrown.message), MAX_REASON_BYTES), retryAfterMs: thrown.retryAfterMs };
  const isRejected = thrown instanceof Reject;
  const errors = [...collect(thrown, new Set())];
  const reason = errors.slice(1).reduce<string>(withCause, describe(isRejected ? thrown.message : thrown));
  return {
    kind: isRejected ? REJECTED : FAILED,
    reason: fitReason(reason, MAX_REASON_BYTES),
    trace: shortened(traceOf(errors), MAX_TRACE_BYTES, TRACE_GAP),
  };
}

/** Adds the error, the members of an `AggregateError`, and the causes of each. */
function collect(error: unknown, found: Set<unknown>): Set<unknown> {
  if (error === undefined || found.has(error) || found.size === MAX_ERRORS) return found;
  found.add(error);
  for (const member of attempt(() => membersOf(error)) ?? []) collect(member, found);
  const cause = attempt(() => (error as Error).cause);
  return collect(cause, found);
}

/** The name also identifies an error from another realm, as under Jest. */
function membersOf(error: unknown): unknown[] {
  const isAggregate = error instanceof AggregateError || (error as Error).name === "AggregateError";
  return isAggregate ? Array.prototype.slice.call((error as AggregateError).errors, 0, MAX_ERRORS) : [];
}

/**
 * Appends an inner error, unless the text quotes it already. Of an object that is no error, only the message is safe to show.
 * The separator follows even an empty text, because the broker needs it to hide the causes from the grant `monitor`.
 */
function withCause(text: string, inner: unknown): string {
  const name = textOf(inner, "name");
  const message = typeof inner === "string" ? inner : textOf(inner, "message");
  if (text.includes(message || name)) return text;
  return `${text}; caused by: ${[name, message].filter(Boolean).join(": ")}`;
}

/** The stacks of the errors. Their other properties are left out, because they often hold requests with credentials. */
function traceOf(errors: unknown[]): string {
  const stacks = errors.map((error) => textOf(error, "stack") || attempt(() => inspect(error, { depth: 0 })));
  return stacks.filter(Boolean).join("\nCaused by: ");
}

function textOf(error: unknown, property: "name" | "message" | "stack"): string {
  const value = attempt(() => (error as Error)[property]);
  return typeof value === "string" ? value : "";
}

/** A thrown value may be null, or have getters that throw. */
function attempt<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

function isContinuation(byte: number | undefined): boolean {
  return ((byte ?? 0) & 0xc0) === 0x80;
}

/** Fits a reason into this much valid UTF-8. */
export function fitReason(reason: string, maxBytes: number): string {
  return shortened(reason, maxBytes, REASON_GAP);
}

/** Fits a text into this much valid UTF-8. It keeps the start, which says what has failed, and the end, which often says why. */
function shortened(text: string, maxBytes: number, gap: string): string {
  const bytes = Buffer.from(text);
  if (bytes.length <= maxBytes) return bytes.toString();
  let headEnd = Math.floor((maxBytes - Buffer.byteLength(gap)) / 2);
  let tailStart = bytes.length - headEnd;
  while (isContinuation(bytes[headEnd])) headEnd -= 1;
  while (isContinuation(bytes[tailStart])) tailStart += 1;
  return bytes.toString("utf8", 0, headEnd) + gap + bytes.toString("utf8", tailStart);
}
