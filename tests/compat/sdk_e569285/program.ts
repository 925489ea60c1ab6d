// A program that uses what commit e569285 added to the TypeScript SDK. Frozen: do not edit.
// HQUEUE_CONNECT names an empty broker, and HQUEUE_BIN its program.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import type * as sdk from "hqueue-sdk";
import { connect, EnqueueManyError, Tasks } from "hqueue-sdk";
import { Broker, type BrokerOptions } from "hqueue-sdk/testing";

// Only a failing run waits this long.
const WAIT_MS = 60_000;

type Mail = { to: string };

async function call(): Promise<void> {
  const tasks = new Tasks("called");
  const echo = tasks.task("echo", (args: { value: unknown }) => args.value);
  assert.equal(await echo.call({ value: new Date(0) }), "1970-01-01T00:00:00.000Z");
  for (const value of [NaN, new Map([[1, 2]]), new Error("lost")]) {
    await assert.rejects(echo.enqueue({ value }), TypeError);
  }
  const parse = (value: unknown): Mail => ({ to: (value as Mail).to.toUpperCase() });
  const send = tasks.task("send", (mail: Mail) => mail.to, { parse });
  assert.equal(await send.call({ to: "ann" }), "ANN");
}

async function transact(): Promise<void> {
  const send: sdk.DeclaredTask<Mail> = new Tasks("relayed").declare<Mail>("send");
  const parameters: (string | null)[] = [];
  const transaction: sdk.Transaction = {
    async query(text, values) {
      assert.match(text, /hqueue_outbox\.put\(/);
      parameters.push(...values);
    },
  };
  const receipt = await send.enqueue({ to: "ann" }, { transaction });
  assert.deepEqual([receipt.partition, receipt.id], [-1, undefined]);
  assert.ok(parameters.includes('{"to":"ann"}'));
}

async function enqueueAndRun(): Promise<void> {
  const seen: string[] = [];
  const stop = new AbortController();
  const tasks = new Tasks("jobs", { partitions: 1 });
  const handler = ({ to }: Mail): void => {
    seen.push(to);
    if (to === "nobody") throw new Error("on purpose");
    if (to === "last") stop.abort();
  };
  const send = tasks.task("send", handler, { attempts: 2, retryMinMs: 1, retryMaxMs: 1000, expiresMs: 3_600_000, missed: "skip" });
  const keyed: sdk.JobOptions = { key: "k" };
  const job: sdk.Job = send.job({ to: "ann" }, keyed);
  assert.deepEqual([job.task, job.args, job.options], ["send", { to: "ann" }, keyed]);
  assert.equal(await tasks.enqueueMany([job, send.job({ to: "nobody" }, keyed)], { timeoutMs: WAIT_MS, signal: stop.signal }), 2);

  const invalid = send.job({ to: "invalid" }, { name: "n", idempotencyKey: "excludes a name" });
  async function* jobs(): AsyncIterable<sdk.Job> {
    yield send.job({ to: "bob" }, keyed);
    yield invalid;
  }
  const error = await tasks.enqueueMany(jobs()).catch((thrown: unknown) => thrown);
  assert.ok(error instanceof EnqueueManyError);
  const failure: sdk.JobFailure = error.failures[0];
  assert.deepEqual([error.taken, failure.index, failure.job, failure.maybeStored], [2, 1, invalid, false]);
  assert.equal(error.cause, failure.error);

  const once: sdk.EnqueueOptions = { ...keyed, idempotencyKey: "order-17" };
  assert.equal((await send.enqueue({ to: "last" }, once)).duplicate, false);
  assert.equal((await send.enqueue({ to: "last" }, once)).duplicate, true);

  await tasks.run({ concurrency: 1, options: { "max-attempts": 1 }, signal: stop.signal });
  assert.deepEqual(seen, ["ann", "nobody", "nobody", "bob", "last"]);
  await tasks.close();
}

async function hang(): Promise<void> {
  const tasks = new Tasks("hung", { partitions: 1 });
  await tasks.task("hang", () => new Promise(() => undefined), { timeoutMs: 200 }).enqueue();
  await assert.rejects(tasks.run({ stopOnHang: true }), { code: "HUNG" });
  await tasks.close();
}

async function useTestBroker(): Promise<void> {
  assert.equal(createRequire(import.meta.url)("hqueue-sdk/testing").Broker, Broker);
  const options: BrokerOptions = { binary: process.env.HQUEUE_BIN, flags: [] };
  const broker = await Broker.start(options);
  const client = await connect(broker.url);
  const orders = await client.ensureQueue("orders", { partitions: 1 });
  await orders.put("paid", "order 17");
  await client.close();
  assert.match(await broker.run("scan", "orders"), /order 17/);
  await broker.kill();
  await broker.restart();
  assert.match(await broker.run("list"), /orders/);
  await broker.close();
  assert.equal(existsSync(broker.directory), false);
}

/** This stops compiling if the reason is removed. */
export const NOT_STORED: sdk.HQueueError["reason"] = "NOT_STORED";

await call();
await transact();
await enqueueAndRun();
await hang();
await useTestBroker();
