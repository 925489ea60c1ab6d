// The unique jobs of `bench/run unique`.

import { setTimeout as sleep } from "node:timers/promises";
import type { Job } from "./job.ts";

const areEqual = process.env["JOBS_CASE"] === "equal";

export function argumentsOf(job: Job): Job {
  return areEqual ? { ...job, number: 0 } : job;
}

/** Unlike `runJob`, it reports nothing, so that the report has only the jobs of the other task. */
export async function runUnique(job: Job): Promise<void> {
  await sleep(job.work_ms);
}
