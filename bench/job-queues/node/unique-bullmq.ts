// BullMQ with the settings of with-bullmq.ts, and a deduplication id for each job.

import { Queue, Worker } from "bullmq";
import { Redis } from "ioredis";
import type { Job } from "./job.ts";
import { serveLoads, versionOf } from "./producer.ts";
import { concurrency, isProducer, url } from "./settings.ts";
import { argumentsOf, runUnique } from "./unique.ts";

const connection = new Redis(url, { maxRetriesPerRequest: null });

if (isProducer) {
  const queue = new Queue<Job>("jobs", { connection, defaultJobOptions: { removeOnComplete: true } });
  const entryOf = (data: Job) => ({ name: "job", data, opts: { deduplication: { id: `job-${data.number}` } } });
  const addBulk = (jobs: Job[]) => queue.addBulk(jobs.map(argumentsOf).map(entryOf));
  await serveLoads(`BullMQ ${versionOf("bullmq")}`, (job) => addBulk([job]), addBulk);
} else {
  new Worker<Job>("jobs", (job) => runUnique(job.data), { connection, concurrency });
}
