// The producer and the worker of `bench/run history`, with the defaults of the task layer.

import { appendFileSync } from "node:fs";
import { connect, Reject, type TaskContext, Tasks } from "hqueue-sdk";
import type { Job } from "./job.ts";
import { serveLoads } from "./producer.ts";
import { concurrency, isProducer, report, url } from "./settings.ts";

// Each line of the report has the number of runs so far, and the ids that were sampled since the previous line.
const REPORT_MS = 50;
const sampledShare = Number(process.env["JOBS_SAMPLED"]);
// With a delay, all delayed jobs of this producer are due at the same moment.
const delayMs = Number(process.env["JOBS_DELAY_MS"] ?? 0);
let deliverAt: Date | undefined;
let runs = 0;
let sampled: string[] = [];

function run(_job: Job, { message }: TaskContext): void {
  runs += 1;
  if (message.topic !== "other" && Math.random() < sampledShare) {
    sampled.push(String(message.jobId));
  }
  if (message.topic === "rejected") {
    throw new Reject("this job is meant to become a dead letter");
  }
}

function writeReport(): void {
  appendFileSync(report, `${runs} ${sampled.join(" ")}\n`);
  sampled = [];
}

const tasks = new Tasks("jobs", { client: await connect(url) });
const usual = tasks.task("job", run);
const byName = new Map(["other", "rejected", "delayed"].map((name) => [name, tasks.task(name, run)]));

function enqueueMany(jobs: Job[], name = "job"): Promise<number> {
  const task = byName.get(name) ?? usual;
  if (name === "delayed") {
    deliverAt ??= new Date(Date.now() + delayMs);
  }
  const options = name === "delayed" ? { deliverAt } : {};
  return tasks.enqueueMany(jobs.map((job) => task.job(job, options)));
}

if (isProducer) {
  await serveLoads("HQueue's SDK", (job) => usual.enqueue(job), enqueueMany);
} else {
  setInterval(writeReport, REPORT_MS);
  await tasks.run({ concurrency });
}
