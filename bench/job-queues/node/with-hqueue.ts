// HQueue through its TypeScript SDK, set up like the Python program.

import { connect } from "hqueue-sdk";
import { type Job, runJob } from "./job.ts";
import { serveLoads } from "./producer.ts";
import { concurrency, isProducer, url } from "./settings.ts";

const client = await connect(url);

if (isProducer) {
  const jobs = await client.ensureQueue("jobs", { partitions: 1, ttlMs: 86_400_000 });
  await serveLoads("HQueue's SDK", (job) => jobs.put("job", JSON.stringify(job)));
} else {
  // The other systems do not keep jobs in order either.
  const options = { ordering: "none" };
  await client.queue("jobs").subscribe("workers", (message) => runJob(message.json() as Job), { start: "earliest", concurrency, options });
}
