// HQueue through the TypeScript task layer. Bulk calls make the backlog, and single calls make the quiet jobs.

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
  const enqueue = (job: Job) => (customers > 0 ? busy.enqueue(job, { key: `quiet-${job.number % QUIET_CUSTOMERS}` }) : quiet.enqueue(job));
  const busyJob = (job: Job) => busy.job(job, customers > 0 ? { key: `customer-${job.number % customers}` } : {});
  const enqueueMany = (jobs: Job[]) => tasks.enqueueMany(jobs.map(busyJob));
  await serveLoads("HQueue's task layer", enqueue, enqueueMany);
} else {
  await tasks.run({ concurrency, options: customers > 0 ? { "concurrency-per-key": "unlimited" } : {} });
}
