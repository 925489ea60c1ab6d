// HQueue's tasks with their defaults. The shape applies to bulk calls, and each worker has its own client.

import { setTimeout as sleep } from "node:timers/promises";
import { connect, Tasks } from "hqueue-sdk";
import { type Job, runJob } from "./job.ts";
import { serveLoads } from "./producer.ts";
import { concurrency, isProducer, url } from "./settings.ts";
import { DELAY_MS, shape, taskNames, taskOf, workers } from "./shape.ts";

// Only the time that a run takes to start depends on this.
const POLL_MS = 50;

function optionsOf(job: Job): { delayMs?: number; key?: string; name?: string } {
  switch (shape) {
    case "delayed":
      return { delayMs: DELAY_MS };
    case "one-key":
      return { delayMs: DELAY_MS, key: "customer" };
    case "named":
      return { delayMs: DELAY_MS, name: `reminder-${job.number}` };
    default:
      return {};
  }
}

async function startWorker(): Promise<void> {
  const tasks = new Tasks("jobs", { client: await connect(url) });
  for (const name of taskNames) {
    tasks.task(name, runJob);
  }
  // A rejection ends the process, which the driver reports.
  void tasks.run({ concurrency });
  while (tasks.state !== "ACTIVE") {
    await sleep(POLL_MS);
  }
}

if (isProducer) {
  const tasks = new Tasks("jobs", { client: await connect(url) });
  const declared = taskNames.map((name) => tasks.task(name, runJob));
  const enqueueMany = (jobs: Job[]) => tasks.enqueueMany(jobs.map((job) => taskOf(job, declared).job(job, optionsOf(job))));
  await serveLoads("HQueue's SDK", (job) => taskOf(job, declared).enqueue(job), enqueueMany);
} else {
  await Promise.all(Array.from({ length: workers }, startWorker));
  console.log("all workers are ready");
}
