// HQueue through the TypeScript task layer. The driver names the task of each bulk call, which may be one that the worker lacks.

import { randomUUID } from "node:crypto";
import { connect, Tasks } from "hqueue-sdk";
import { type Job, runJob } from "./job.ts";
import { serveLoads } from "./producer.ts";
import { concurrency, isProducer, url } from "./settings.ts";

const keys = process.env["JOBS_KEYS"];
const client = await connect(url);
const tasks = new Tasks("jobs", { client });
const running = tasks.task("running", runJob);
tasks.task("paused", runJob);

function keyOf(job: Job): string {
  switch (keys) {
    case "unique":
      return `order-${job.number}`;
    case "parallel":
      return "customer";
    default:
      return `hq-any-${randomUUID()}`;
  }
}

if (isProducer) {
  const producer = (await client.ensureQueue("jobs")).producer();
  const enqueueMany = async (jobs: Job[], task: string = running.name) => {
    for (const job of jobs) {
      await producer.send(task, JSON.stringify(job), { key: keyOf(job) });
    }
    await producer.flush();
  };
  await serveLoads("HQueue's task layer", (job) => running.enqueue(job), enqueueMany);
} else {
  await tasks.run({ concurrency, options: keys === "parallel" ? { "concurrency-per-key": "unlimited" } : {} });
}
