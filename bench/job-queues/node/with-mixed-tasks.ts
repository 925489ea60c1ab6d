// An application with five tasks. The driver names the kind of each bulk call, and single calls make password resets.

import { connect, Tasks } from "hqueue-sdk";
import { type Job, runJob } from "./job.ts";
import { serveLoads } from "./producer.ts";
import { concurrency, isProducer, url } from "./settings.ts";

// As many as a bulk call has jobs, so each customer's jobs are scattered over the whole log.
const RANDOM_CUSTOMERS = 1000;

const jobsPerCustomer = Number(process.env["JOBS_PER_CUSTOMER"]);
const hasParallelKeys = process.env["JOBS_PARALLEL_KEYS"] === "1";
const tasks = new Tasks("jobs", { client: await connect(url) });
const newsletter = tasks.task("newsletter", runJob);
const reset = tasks.task("reset", runJob);
const invoice = tasks.task("invoice", runJob);
const video = tasks.task("video", runJob);
const thumbnail = tasks.task("thumbnail", runJob);

let randomState = 1;

/** The MINSTD generator. Its fixed seed gives every broker the same backlog. */
function randomBelow(limit: number): number {
  randomState = (randomState * 48_271) % 2_147_483_647;
  return randomState % limit;
}

function jobOfKind(job: Job, kind: string): ReturnType<typeof invoice.job> {
  switch (kind) {
    case "newsletter":
      return newsletter.job(job, { key: `user-${job.number}` });
    case "video":
      return video.job(job);
    case "thumbnail":
      return thumbnail.job(job);
    case "newcomer":
      return invoice.job(job, { key: "newcomer" });
    case "consecutive-customers":
      return invoice.job(job, { key: `customer-${Math.floor(job.number / jobsPerCustomer)}` });
    case "random-customers":
      return invoice.job(job, { key: `customer-${randomBelow(RANDOM_CUSTOMERS)}` });
    case "random-customers-and-tasks": {
      const task = randomBelow(2) === 0 ? invoice : thumbnail;
      return task.job(job, { key: `customer-${randomBelow(RANDOM_CUSTOMERS)}` });
    }
    default:
      throw new Error(`no kind of job is called ${kind}`);
  }
}

if (isProducer) {
  const enqueueMany = (jobs: Job[], kind = "newsletter") => tasks.enqueueMany(jobs.map((job) => jobOfKind(job, kind)));
  await serveLoads("HQueue's task layer", (job) => reset.enqueue(job), enqueueMany);
} else {
  await tasks.run({ concurrency, options: hasParallelKeys ? { "concurrency-per-key": "unlimited" } : {} });
}
