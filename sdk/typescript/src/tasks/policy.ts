// Validates a task's policy, and encodes it for the broker.

import { checkInteger, checkNumber } from "../check";
import * as F from "../fields";
import { Writer } from "../wire/writer";
import { MAX_CONCURRENCY } from "../worker/lane";
import type { TaskOptions } from "./task";

/** The broker's limits. */
const MAX_TIME_MS = 365 * 86_400_000;
const MAX_ATTEMPTS = 2 ** 31 - 1;

export interface Policy {
  readonly slots: number | undefined;
  /** The TTask. */
  readonly encoded: Uint8Array;
  /** The TDeclaredSchedule, if the task has a schedule. */
  readonly schedule: Uint8Array | undefined;
}

export function policyOf(name: string, options: TaskOptions<unknown>, isScheduled: boolean): Policy {
  const { attempts, slots, retryMinMs, retryMaxMs, timeoutMs, expiresMs, missed = "run" } = options;
  if (missed !== "run" && missed !== "skip") throw new TypeError('missed must be "run" or "skip"');
  const task = new Writer()
    .data(F.TASK_TOPIC, name)
    .i32(F.TASK_ATTEMPTS, attempts === undefined ? undefined : Math.min(checkInteger("attempts", attempts, 1), MAX_ATTEMPTS))
    .i64(F.TASK_RETRY_MIN_MS, checkTime("retryMinMs", retryMinMs))
    .i64(F.TASK_RETRY_MAX_MS, checkTime("retryMaxMs", retryMaxMs))
    .i64(F.TASK_TIMEOUT_MS, checkTime("timeoutMs", timeoutMs))
    .i64(F.TASK_EXPIRES_MS, checkTime("expiresMs", expiresMs))
    .bool(F.TASK_SKIPS_MISSED, missed === "skip");
  if ((retryMinMs ?? 0) > (retryMaxMs ?? Infinity)) throw new RangeError("retryMinMs must not exceed retryMaxMs");
  return {
    slots: slots === undefined ? undefined : checkInteger("slots", slots, 1, MAX_CONCURRENCY),
    encoded: new Uint8Array(task.finish()),
    schedule: isScheduled ? encodeSchedule(name) : undefined,
  };
}

function encodeSchedule(task: string): Uint8Array {
  const schedule = new Writer()
    .data(F.DECLARED_SCHEDULE_TOPIC, task)
    .data(F.DECLARED_SCHEDULE_NAME, task)
    .data(F.DECLARED_SCHEDULE_KEY, task);
  return new Uint8Array(schedule.finish());
}

function checkTime(name: string, ms: number | undefined): number | undefined {
  return ms === undefined ? undefined : Math.ceil(checkNumber(name, ms, 1, MAX_TIME_MS));
}
