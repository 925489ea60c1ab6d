// The text that identifies a job within its queue, as sdk/protocol.md specifies it.

import type { Message } from "./message";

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

export function jobIdOf({ partition, id, headers }: Message): string {
  const stamp = headers[STAMP_HEADER];
  if (stamp === undefined) return storedJobId(partition, id);
  const [, handle, digits = "", suffix = "0"] = STAMP.exec(stamp.toLowerCase()) ?? [];
  const index = Number(suffix);
  if (!handle || parseInt(digits, 16) !== partition || index > MAX_INDEX) return storedJobId(partition, id);
  return index === 0 ? handle : `${handle}.${index}`;
}
