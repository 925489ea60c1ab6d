// A worker of BullMQ that records its runs. The producer is with-bullmq.ts.

import { Worker } from "bullmq";
import { Redis } from "ioredis";
import type { Job } from "./job.ts";
import { runRecordedJob } from "./recorded-job.ts";
import { concurrency, url } from "./settings.ts";

const connection = new Redis(url, { maxRetriesPerRequest: null });
const worker = new Worker<Job>("jobs", (job) => runRecordedJob(job.data), { connection, concurrency });
worker.on("error", (error) => console.error(error.message));
