// The producer and the worker of `bench/run changes`, with the defaults of the task layer.

import { appendFileSync } from "node:fs";
import { connect, Reject, Tasks } from "hqueue-sdk";
import { type Job, runJob } from "./job.ts";
import { serveLoads } from "./producer.ts";
import { concurrency, isProducer, report, url } from "./settings.ts";

const keys = Number(process.env["JOBS_KEYS"]);
const rejected = new Set<number>();

async function rejectOnce(job: Job): Promise<void> {
  if (!rejected.has(job.number)) {
    rejected.add(job.number);
    throw new Reject("this job is meant to become a dead letter");
  }
  await runJob(job);
}

const tasks = new Tasks("jobs", { client: await connect(url) });
const usual = tasks.task("job", runJob);
const failing = tasks.task("failing", rejectOnce);

async function enqueueMany(jobs: Job[], name = "job"): Promise<void> {
  const task = name === "failing" ? failing : usual;
  const ids = await tasks.enqueueManyWithIds(jobs.map((job) => task.job(job, { key: `customer-${job.number % keys}` })));
  if (task === usual) {
    appendFileSync(`${report}.ids`, `${ids.join("\n")}\n`);
  }
}

if (isProducer) {
  await serveLoads("HQueue's task layer", (job) => usual.enqueue(job, { key: "rare" }), enqueueMany);
} else {
  await tasks.run({ concurrency });
}
