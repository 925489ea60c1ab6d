// BullMQ on Redis.

import { Queue, Worker } from "bullmq";
import { Redis } from "ioredis";
import { type Job, runJob } from "./job.ts";
import { serveLoads, versionOf } from "./producer.ts";
import { concurrency, isProducer, url } from "./settings.ts";

// BullMQ requires of a worker's connection that it never gives up a command.
const connection = new Redis(url, { maxRetriesPerRequest: null });

if (isProducer) {
  // By default every finished job stays in Redis. BullMQ's guide to production recommends removing them.
  const queue = new Queue<Job>("jobs", { connection, defaultJobOptions: { removeOnComplete: true } });
  const addBulk = (jobs: Job[]) => queue.addBulk(jobs.map((data) => ({ name: "job", data })));
  await serveLoads(`BullMQ ${versionOf("bullmq")}`, (job) => queue.add("job", job), addBulk);
} else {
  new Worker<Job>("jobs", (job) => runJob(job.data), { connection, concurrency });
}
