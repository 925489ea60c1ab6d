// Turns what a handler has thrown into the failure that the broker is told.

import { inspect } from "node:util";
import { Busy, describe, Reject } from "../errors";
import { BUSY, FAILED, type Failure, REJECTED } from "./push";

/** The broker keeps no more than these. */
const MAX_REASON_BYTES = 1024;
const MAX_TRACE_BYTES = 4096;
const GAP = "\n...\n";
/** Ends a chain of causes that is a cycle. */
const MAX_CAUSES = 8;

export function failureOf(thrown: unknown): Failure {
  if (thrown instanceof Busy)
    return { kind: BUSY, reason: head(describe(thrown.message), MAX_REASON_BYTES), retryAfterMs: thrown.retryAfterMs };
  const isRejected = thrown instanceof Reject;
  const reason = head(describe(isRejected ? thrown.message : thrown), MAX_REASON_BYTES);
  return { kind: isRejected ? REJECTED : FAILED, reason, trace: shorten(traceOf(thrown)) };
}

/** The stacks of the error and its causes. An error's other properties are left out, because they often hold requests with credentials. */
function traceOf(thrown: unknown): string {
  const stacks: string[] = [];
  try {
    for (let error = thrown; error !== undefined && stacks.length < MAX_CAUSES; error = (error as Error | null)?.cause) {
      const stack = (error as Error | null)?.stack;
      stacks.push(typeof stack === "string" ? stack : inspect(error, { depth: 0 }));
    }
  } catch {
    // A getter of the thrown value has failed. The stacks so far are still useful.
  }
  return stacks.join("\nCaused by: ");
}

function isContinuation(byte: number | undefined): boolean {
  return ((byte ?? 0) & 0xc0) === 0x80;
}

/** Cuts a text to valid UTF-8 of at most this size. */
export function head(text: string, maxBytes: number): string {
  const bytes = Buffer.from(text);
  let end = Math.min(maxBytes, bytes.length);
  while (isContinuation(bytes[end])) end -= 1;
  return bytes.toString("utf8", 0, end);
}

/** Keeps the start and the end. */
function shorten(trace: string): string {
  const bytes = Buffer.from(trace);
  if (bytes.length <= MAX_TRACE_BYTES) return trace;
  const half = Math.floor((MAX_TRACE_BYTES - GAP.length) / 2);
  let start = bytes.length - half;
  while (isContinuation(bytes[start])) start += 1;
  return head(trace, half) + GAP + bytes.toString("utf8", start);
}
