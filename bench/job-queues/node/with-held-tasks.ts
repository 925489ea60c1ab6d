// HQueue through the TypeScript task layer. The driver names the task of each bulk call, which may be one that the worker lacks.

import { connect, Tasks } from "hqueue-sdk";
import { type Job, runJob } from "./job.ts";
import { serveLoads } from "./producer.ts";
import { concurrency, isProducer, url } from "./settings.ts";

const keys = process.env["JOBS_KEYS"];
const client = await connect(url);
const tasks = new Tasks("jobs", { client });
const running = tasks.task("running", runJob);
const paused = tasks.task("paused", runJob);

function optionsOf(job: Job): { key?: string } {
  switch (keys) {
    case "unique":
      return { key: `order-${job.number}` };
    case "parallel":
      return { key: "customer" };
    default:
      return {};
  }
}

if (isProducer) {
  const held = [paused, tasks.task("unknown", runJob)];
  const enqueueMany = (jobs: Job[], name?: string) => {
    const task = held.find((each) => each.name === name) ?? running;
    return tasks.enqueueMany(jobs.map((job) => task.job(job, optionsOf(job))));
  };
  await serveLoads("HQueue's task layer", (job) => running.enqueue(job), enqueueMany);
} else {
  await tasks.run({ concurrency, options: keys === "parallel" ? { "concurrency-per-key": "unlimited" } : {} });
}
