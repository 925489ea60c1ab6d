// The job that every worker runs, and the report of its times.

import { appendFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { report } from "./settings.ts";

export interface Job {
  number: number;
  work_ms: number;
}

// Lines are written together, so that a job makes no system call for its report.
const FLUSH_MS = 20;

let lines = "";

export function nowUs(): number {
  return Number(process.hrtime.bigint() / 1000n);
}

function flush(): void {
  appendFileSync(report, lines);
  lines = "";
}

export async function runJob(job: Job): Promise<void> {
  const startedUs = nowUs();
  if (job.work_ms > 0) {
    await sleep(job.work_ms);
  }
  if (lines === "") {
    setTimeout(flush, FLUSH_MS);
  }
  lines += `${job.number} ${startedUs} ${nowUs()}\n`;
}
