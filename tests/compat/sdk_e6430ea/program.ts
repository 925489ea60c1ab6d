// A program that uses what commit e6430ea added to the TypeScript SDK. Frozen: do not edit.
// HQUEUE_CONNECT names an empty broker.

import assert from "node:assert/strict";
import type * as sdk from "hqueue-sdk";
import { connect, Tasks } from "hqueue-sdk";

const HOUR_MS = 3_600_000;

type Mail = { to: string };

async function call(): Promise<void> {
  const echo = (args: { value: unknown }): unknown => args.value;
  const value = new Error("lost");
  assert.equal(await new Tasks("direct", { directCalls: true }).task("echo", echo).call({ value }), value);
  assert.deepEqual(await new Tasks("lossy", { lossyArguments: true }).task("echo", echo).call({ value }), {});
}

async function follow(): Promise<void> {
  const seen: unknown[] = [];
  const stop = new AbortController();
  const tasks = new Tasks("jobs", { partitions: 1, dedupWindowMs: HOUR_MS });
  const send = tasks.task(
    "send",
    (mail: Mail, { message }) => {
      if (message.attempt === 1) throw new Error("on purpose");
      seen.push(mail.to, message.jobId, message.mayHaveRun);
      stop.abort();
    },
    { slots: 1, retryMinMs: 1 },
  );
  const delayed = await send.enqueue({ to: "later" }, { delayMs: HOUR_MS });
  assert.ok((await tasks.status(delayed.jobId)).dueAt instanceof Date);
  assert.equal((await tasks.queue.explain(delayed)).outcome, "scheduled");

  const { jobId } = await send.enqueue({ to: "ann" });
  assert.ok(jobId);
  const queued = await tasks.status(jobId);
  assert.deepEqual([queued.state, queued.reason], ["queued", "no_subscriber"]);
  await tasks.run({ signal: stop.signal });
  assert.deepEqual(seen, ["ann", jobId, true]);
  await tasks.close();
  await checkSuccess(jobId);
}

async function checkSuccess(jobId: string): Promise<void> {
  const client = await connect();
  const options: sdk.JobStatusOptions = { subscriber: "tasks" };
  let status: sdk.JobStatus;
  do {
    status = await client.jobStatus("jobs", jobId, options);
  } while (status.state === "running");
  assert.deepEqual([status.state, status.attempts, status.error, status.subscriber], ["succeeded", 2, undefined, "tasks"]);
  assert.ok(status.worker && status.startedAt && status.finishedAt);
  await client.close();
}

/** This stops compiling if a state is removed. */
export const STATES: sdk.JobState[] = ["scheduled", "queued", "running", "retrying", "succeeded", "dead", "skipped", "unknown"];

await call();
await follow();
