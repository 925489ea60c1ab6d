// HQueue through the tasks of its TypeScript SDK, with their defaults.

import { connect, Tasks } from "hqueue-sdk";
import { type Job, runJob } from "./job.ts";
import { serveLoads } from "./producer.ts";
import { concurrency, isProducer, url } from "./settings.ts";

// Only `bench/run sustained` sets a delay.
const delayMs = Number(process.env["JOBS_DELAY_MS"] ?? 0);
const options = delayMs > 0 ? { delayMs } : {};
const tasks = new Tasks("jobs", { client: await connect(url) });
const task = tasks.task("job", runJob);

if (isProducer) {
  const enqueueMany = (jobs: Job[]) => tasks.enqueueMany(jobs.map((job) => task.job(job, options)));
  await serveLoads("HQueue's SDK", (job) => task.enqueue(job, options), enqueueMany);
} else {
  await tasks.run({ concurrency });
}
