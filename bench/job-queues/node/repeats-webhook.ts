// A webhook that runs each request as a job, and prints its URL.

import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import type { Job } from "./job.ts";
import { runRecordedJob } from "./recorded-job.ts";

const server = createServer((request, response) => {
  json(request)
    .then((job) => runRecordedJob(job as Job))
    .then(() => response.end())
    .catch(() => response.destroy());
});
server.listen(0, "127.0.0.1", () => {
  const { port } = server.address() as AddressInfo;
  console.log(`http://127.0.0.1:${port}/`);
});
