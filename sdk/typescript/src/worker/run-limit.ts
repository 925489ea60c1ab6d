// Tells a timeout from an operator's cancel. The broker sends the same for both, so only a job's running time shows which it was.

import * as F from "../fields";
import { decode } from "../wire/reader";

/** The broker's default for `max-run-time`. */
const DEFAULT_MS = 3_600_000;
/** The broker counts from the push, which may have waited for a slot. */
const LATE_START_MS = 500;
const UNIT_MS: Readonly<Record<string, number>> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };

export interface RunLimits {
  /** The TTasks, with their timeouts. */
  readonly tasks: Uint8Array[] | undefined;
  readonly maxRunTimeMs: number;
}

/** Returns the `max-run-time` that the code sets, or else the default. */
export function maxRunTimeOf(option: string | number | boolean | undefined): number {
  const [, count, unit = ""] = /^(\d+)([a-z]+)$/.exec(String(option)) ?? [];
  const unitMs = UNIT_MS[unit];
  return unitMs === undefined ? DEFAULT_MS : Number(count) * unitMs;
}

export function hasReachedLimit({ tasks = [], maxRunTimeMs }: RunLimits, topic: string, runningMs: number): boolean {
  const task = tasks.map((encoded) => decode(Buffer.from(encoded))).find((each) => each.text(F.TASK_TOPIC) === topic);
  return runningMs + LATE_START_MS >= (task?.number(F.TASK_TIMEOUT_MS) ?? maxRunTimeMs);
}
