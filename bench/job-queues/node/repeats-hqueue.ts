// HQueue's tasks with their defaults and ordered keys. A process can hold many workers, each with its own client.

import { connect, Tasks } from "hqueue-sdk";
import type { Job } from "./job.ts";
import { serveLoads } from "./producer.ts";
import { runRecordedJob } from "./recorded-job.ts";
import { concurrency, isProducer, url } from "./settings.ts";

const keys = Number(process.env["JOBS_KEYS"]);
const workers = Number(process.env["JOBS_WORKERS"]);

async function produce(): Promise<void> {
  const tasks = new Tasks("jobs", { client: await connect(url) });
  const task = tasks.task("job", (job: Job) => runRecordedJob(job));
  const optionsOf = (job: Job) => ({ key: `customer-${job.number % keys}` });
  const enqueueMany = (jobs: Job[]) => tasks.enqueueMany(jobs.map((job) => task.job(job, optionsOf(job))));
  await serveLoads("HQueue's SDK", (job) => task.enqueue(job, optionsOf(job)), enqueueMany);
}

async function work(worker: number): Promise<void> {
  const tasks = new Tasks("jobs", { client: await connect(url) });
  tasks.task("job", (job: Job) => runRecordedJob(job, worker));
  await tasks.run({ concurrency });
}

if (isProducer) {
  await produce();
} else {
  await Promise.all(Array.from({ length: workers }, (_, worker) => work(worker)));
}
