// graphile-worker on PostgreSQL.

import { Logger, makeWorkerUtils, run } from "graphile-worker";
import pg from "pg";
import { type Job, runJob } from "./job.ts";
import { serveLoads, versionOf } from "./producer.ts";
import { concurrency, isProducer, url } from "./settings.ts";

// There is a connection for each caller or running job, and one that listens. They stay open while the other systems have their turns.
const pgPool = new pg.Pool({ connectionString: url, max: concurrency + 1, idleTimeoutMillis: 0 });

// By default a line is logged for every finished job, which the other systems do not do.
const logger = new Logger(() => (level, message) => {
  if (level === "error" || level === "warning") {
    console.error(message);
  }
});

// graphile-worker's page on performance uses these settings, which fetch and complete jobs in batches.
const batching = { localQueue: { size: 500 }, completeJobBatchDelay: 0, failJobBatchDelay: 0 };

if (isProducer) {
  const utils = await makeWorkerUtils({ pgPool, logger });
  await utils.migrate();
  const addJobs = (jobs: Job[]) => utils.addJobs(jobs.map((payload) => ({ identifier: "job", payload })));
  await serveLoads(`graphile-worker ${versionOf("graphile-worker")}`, (job) => utils.addJob("job", job), addJobs);
} else {
  const taskList = { job: (payload: unknown) => runJob(payload as Job) };
  const runner = await run({ pgPool, logger, taskList, preset: { worker: { concurrentJobs: concurrency, ...batching } } });
  await runner.promise;
}
