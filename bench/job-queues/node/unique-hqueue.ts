// The producer and the worker of `bench/run unique`. The driver itself enqueues the jobs of the task `other`.

import { connect, Tasks } from "hqueue-sdk";
import { type Job, runJob } from "./job.ts";
import { serveLoads } from "./producer.ts";
import { concurrency, isProducer, url } from "./settings.ts";
import { argumentsOf, runUnique } from "./unique.ts";

const tasks = new Tasks("jobs", { client: await connect(url) });
const task = tasks.task("job", runUnique, { unique: true });
tasks.task("other", runJob);

if (isProducer) {
  const enqueueMany = (jobs: Job[]) => tasks.enqueueMany(jobs.map((job) => task.job(argumentsOf(job))));
  await serveLoads("HQueue's SDK", (job) => task.enqueue(argumentsOf(job)), enqueueMany);
} else {
  await tasks.run({ concurrency });
}
