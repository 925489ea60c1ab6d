// The job of `bench/run repeats`. It writes each line at once, so that the report of a killed worker is complete.

import { openSync, writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { type Job, nowUs } from "./job.ts";
import { report } from "./settings.ts";

const file = openSync(report, "a");

/** `worker` distinguishes the workers of one process. */
export async function runRecordedJob(job: Job, worker = 0): Promise<void> {
  const run = `${worker} ${job.number} ${nowUs()}`;
  writeSync(file, `${run}\n`);
  await sleep(job.work_ms);
  writeSync(file, `${run} ${nowUs()}\n`);
}
