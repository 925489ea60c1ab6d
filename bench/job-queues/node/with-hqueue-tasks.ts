// HQueue through the TypeScript task layer. Bulk calls make the backlog, and single calls make the quiet jobs.

import { randomUUID } from "node:crypto";
import { connect, Tasks } from "hqueue-sdk";
import { type Job, runJob } from "./job.ts";
import { serveLoads } from "./producer.ts";
import { concurrency, isProducer, url } from "./settings.ts";

// Enough to have some in the partition of any backlog, and some in the others.
const QUIET_CUSTOMERS = 20;

// How many customers share the backlog. With none, jobs have no key.
const customers = Number(process.env["JOBS_CUSTOMERS"]);
const client = await connect(url);
const tasks = new Tasks("jobs", { client });
const busy = tasks.task("busy", runJob);
const quiet = tasks.task("quiet", runJob);

if (isProducer) {
  const producer = (await client.ensureQueue("jobs")).producer();
  const enqueue = (job: Job) => (customers > 0 ? busy.enqueue(job, { key: `quiet-${job.number % QUIET_CUSTOMERS}` }) : quiet.enqueue(job));
  // These are the messages of `busy.enqueue`, whose idempotency keys would not fit into the broker's memory limit.
  const enqueueMany = async (jobs: Job[]) => {
    for (const job of jobs) {
      const key = customers > 0 ? `customer-${job.number % customers}` : `hq-any-${randomUUID()}`;
      await producer.send(busy.name, JSON.stringify(job), { key });
    }
    await producer.flush();
  };
  await serveLoads("HQueue's task layer", enqueue, enqueueMany);
} else {
  await tasks.run({ concurrency, options: customers > 0 ? { "concurrency-per-key": "unlimited" } : {} });
}
