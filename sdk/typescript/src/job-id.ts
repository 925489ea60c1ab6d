// The text that identifies a job within its queue, as sdk/protocol.md specifies it.

import type { Message } from "./message";

const STAMP_HEADER = "hq-delayed";
/** Captures a handle, the partition within it, and the index of the message in its put. */
const STAMP = /^([0-9a-f]{12}([0-9a-f]{4})[0-9a-f]{16})(?:\.(\d+))?$/;
const MAX_INDEX = 2 ** 32 - 1;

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
