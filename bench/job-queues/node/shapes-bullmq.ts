// BullMQ with the settings of with-bullmq.ts. The shape applies to bulk calls, and each worker has its own connections.

import { type JobsOptions, Queue, Worker } from "bullmq";
import { Redis } from "ioredis";
import { type Job, runJob } from "./job.ts";
import { serveLoads, versionOf } from "./producer.ts";
import { concurrency, isProducer, url } from "./settings.ts";
import { DELAY_MS, shape, taskNames, taskOf, workers } from "./shape.ts";

const connect = () => new Redis(url, { maxRetriesPerRequest: null });

/** BullMQ has no keys, and a job id is the closest that it has to a name. */
function optionsOf(job: Job): JobsOptions {
  switch (shape) {
    case "delayed":
    case "one-key":
      return { delay: DELAY_MS };
    case "named":
      return { delay: DELAY_MS, jobId: `reminder-${job.number}` };
    default:
      return {};
  }
}

if (isProducer) {
  const queue = new Queue<Job>("jobs", { connection: connect(), defaultJobOptions: { removeOnComplete: true } });
  const addBulk = (jobs: Job[]) => queue.addBulk(jobs.map((data) => ({ name: taskOf(data, taskNames), data, opts: optionsOf(data) })));
  await serveLoads(`BullMQ ${versionOf("bullmq")}`, (job) => queue.add(taskOf(job, taskNames), job), addBulk);
} else {
  const startWorker = () => new Worker<Job>("jobs", (job) => runJob(job.data), { connection: connect(), concurrency }).waitUntilReady();
  await Promise.all(Array.from({ length: workers }, startWorker));
  console.log("all workers are ready");
}
