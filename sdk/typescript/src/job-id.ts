// The text that identifies a job within its queue, as sdk/protocol.md specifies it.

import type { Message } from "./message";
import type { Receipt } from "./put";

const STAMP_HEADER = "hq-delayed";
/** Captures a handle, the partition within it, and the index of the message in its put. */
const STAMP = /^([0-9a-f]{12}([0-9a-f]{4})[0-9a-f]{16})(?:\.(\d+))?$/;
const MAX_INDEX = 2 ** 32 - 1;
/** It requires a realistic time and partition, so that a date or a UUID does not match. */
const TYPICAL = /^(\d+-\d{13}-\d+|0[0-9a-f]{11}0[0-9a-f]{19}(\.\d+)?)$/;

export function looksLikeJobId(text: string): boolean {
  return TYPICAL.test(text);
}

export function storedJobId(partition: number, id: string): string {
  return `${partition}-${id.replace(":", "-")}`;
}

/** A job in a transaction has none. */
export function receiptJobId({ handle, partition, id }: Receipt): string | undefined {
  return handle || (id && storedJobId(partition, id));
}

export function jobIdOf({ partition, id, headers }: Message): string {
  const [, handle, digits = "", suffix = "0"] = STAMP.exec(headers[STAMP_HEADER]?.toLowerCase() ?? "") ?? [];
  const index = Number(suffix);
  if (!handle || parseInt(digits, 16) !== partition || index > MAX_INDEX) return storedJobId(partition, id);
  return index === 0 ? handle : `${handle}.${index}`;
}

/** An application may keep a `jobId` of its own on a receipt or a message, which then is an ordinary property. */
export function assignJobId(target: object, value: unknown): void {
  Object.defineProperty(target, "jobId", { value, writable: true, enumerable: true, configurable: true });
}

/** All receipts share the accessors, since a pair for each would give each its own shape. */
const JOB_ID: PropertyDescriptor = {
  configurable: true,
  get(this: Receipt) {
    return receiptJobId(this);
  },
  set(this: Receipt, value: unknown) {
    assignJobId(this, value);
  },
};

/** The property is not enumerable, and the receipt stays a plain object, so that it still equals a literal without `jobId`. */
export function withJobId(receipt: Receipt): Receipt {
  const needsOne = (receipt.id || receipt.handle) && !("jobId" in receipt);
  return needsOne ? Object.defineProperty(receipt, "jobId", JOB_ID) : receipt;
}
