// Enqueues with signals, async iterables and recordings.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Client, EnqueueManyError, type HQueueError, type Job, Tasks } from "hqueue-sdk";
import { startProxy } from "./proxy";
import { all, atEnd, Broker, until } from "./support";

async function failureOf(call: Promise<number>): Promise<EnqueueManyError> {
  const error: unknown = await call.catch((thrown) => thrown);
  assert.ok(error instanceof EnqueueManyError);
  return error;
}

test("an aborted or invalid enqueue fails alone, and is not stored", async (t) => {
  const tasks = new Tasks("jobs", { client: (await Broker.start(t)).client() });
  const count = tasks.declare<{ n: number }>("count");
  const stop = new AbortController();
  const headers = Object.fromEntries(Array.from({ length: 2000 }, (_, n) => [`h${n}`, ""]));
  const calls = [{}, { signal: stop.signal }, { headers }, {}].map((options, n) => count.enqueue({ n }, options));
  stop.abort();
  const outcomes = (await Promise.allSettled(calls)).map(({ status }) => status);
  assert.deepEqual(outcomes, ["fulfilled", "rejected", "rejected", "fulfilled"]);
  const stored = (await all(tasks.queue.scan())).map((message) => message.json());
  assert.deepEqual(stored, [{ n: 0 }, { n: 3 }]);
});

test("an enqueue that waits for its partition delays only the cancel of its name", async (t) => {
  const proxy = await startProxy(t, (await Broker.start(t)).url);
  const client = new Client({ url: proxy.url });
  atEnd(t, () => client.close());
  const tasks = new Tasks("jobs", { client });
  const ping = tasks.declare("ping");
  await ping.enqueue();
  proxy.holds = "publishNamed";
  // It is due too soon to be repeated.
  const held = ping.enqueue(undefined, { name: "held", delayMs: 30_000 });
  await until("the held call", () => proxy.release !== undefined);
  const cancelled = tasks.cancel({ name: "held" });
  for (const options of [{}, { delayMs: 1 }, { name: "other" }]) await ping.enqueue(undefined, options);
  proxy.release?.();
  await held;
  assert.equal(await cancelled, true);
});

test("the calls of a name stay behind its job in a shared call", async (t) => {
  const proxy = await startProxy(t, (await Broker.start(t)).url);
  const client = new Client({ url: proxy.url });
  atEnd(t, () => client.close());
  const tasks = new Tasks("jobs", { client });
  const ping = tasks.declare("ping");
  const remind = (name: string) => ping.enqueue(undefined, { name, delayMs: 3_600_000 });
  await ping.enqueue();
  proxy.holds = "publishNamedMany";
  const shared = Promise.all(["a", "b"].map(remind));
  await until("the held call", () => proxy.release !== undefined);
  const later = Promise.all([remind("a"), tasks.cancel({ name: "b" })]);
  await remind("other");
  proxy.release?.();
  await shared;
  const [{ replaced }, wasPending] = await later;
  assert.deepEqual([replaced, wasPending], [true, true]);
});

test("an enqueue that waits for an earlier one of its key can be aborted or time out", async (t) => {
  const proxy = await startProxy(t, (await Broker.start(t)).url);
  const client = new Client({ url: proxy.url });
  atEnd(t, () => client.close());
  const tasks = new Tasks("jobs", { client, partitions: 1 });
  const step = tasks.declare<{ name: string }>("step");
  const stop = new AbortController();
  await step.enqueue({ name: "first" }, { key: "a" });
  proxy.holds = "publishMany";
  const held = step.enqueue({ name: "held" }, { key: "a", idempotencyKey: "held" });
  const aborted = [1, 2].map(() => step.enqueue({ name: "aborted" }, { key: "a", signal: stop.signal }));
  const late = step.enqueue({ name: "late" }, { key: "a", timeoutMs: 1 });
  const bulk = tasks.enqueueMany(["a", "b"].map((key) => step.job({ name: `bulk ${key}` }, { key })));
  stop.abort(new Error("enough"));
  await Promise.all([...aborted.map((each) => assert.rejects(each, /enough/)), assert.rejects(late, { code: "TIMEOUT", maybeStored: false })]);
  await until("the held call", () => proxy.release !== undefined);
  const last = step.enqueue({ name: "last" }, { key: "b" });
  await step.enqueue({ name: "other" }, { key: "c" });
  proxy.release?.();
  await Promise.all([held, bulk, last]);
  const stored = (await all(tasks.queue.scan())).filter(({ key }) => key !== "c").map((message) => message.json());
  const expected = ["first", "held", "bulk a", "bulk b", "last"].map((name) => ({ name }));
  assert.deepEqual(stored, expected);
});

test("a full queue takes few calls to refuse many jobs", async (t) => {
  const broker = await Broker.start(t);
  await broker.run("create", "jobs", "--partitions", "1", "--max-bytes", "100KB");
  const proxy = await startProxy(t, broker.url);
  const client = new Client({ url: proxy.url });
  atEnd(t, () => client.close());
  const tasks = new Tasks("jobs", { client });
  const job = tasks.declare<{ text: string }>("note").job({ text: "x".repeat(500) });
  const { cause } = await failureOf(tasks.enqueueMany(Array(5000).fill(job)));
  assert.equal((cause as HQueueError).code, "NO_SPACE");
  assert.ok(proxy.batches < 100, `${proxy.batches} calls`);
});

test("closing a client waits for the enqueues in progress", async (t) => {
  const client = (await Broker.start(t)).client();
  const ping = new Tasks("jobs", { client }).declare("ping");
  await Promise.all([ping.enqueue(), client.close()]);
  await assert.rejects(ping.enqueue(), { code: "CLOSED", maybeStored: false });
});

test("the jobs of a stalled source are sent, and a signal ends the wait for more", async () => {
  const tasks = new Tasks("jobs");
  const recording = tasks.record();
  async function* jobs() {
    yield tasks.declare("ping").job();
    await new Promise(() => undefined);
  }
  const stop = new AbortController();
  const failed = failureOf(tasks.enqueueMany(jobs(), { signal: stop.signal }));
  await until("the job", () => recording.enqueued.length === 1);
  stop.abort("enough");
  const { taken, failures, cause } = await failed;
  assert.deepEqual([taken, failures, cause], [1, [], "enough"]);
});

test("the jobs before an invalid one or a failure of the source are stored", async () => {
  const tasks = new Tasks("jobs");
  const ping = tasks.declare("ping");
  const endings: [() => Job, number[]][] = [
    [() => assert.fail("the cursor is closed"), []],
    [() => ({}) as Job, [2500]],
    [() => new Tasks("other").declare("ping").job(), [2500]],
  ];
  function* jobs(last: () => Job) {
    for (let n = 0; n < 2500; n += 1) yield ping.job();
    yield last();
  }
  for (const [last, failed] of endings) {
    const recording = tasks.record();
    const { taken, failures } = await failureOf(tasks.enqueueMany(jobs(last)));
    assert.deepEqual([recording.enqueued.length, taken, failures.map(({ index }) => index)], [2500, 2500 + failed.length, failed]);
  }
});

test("a recording shows idempotency keys and transactions", async () => {
  const tasks = new Tasks("jobs");
  const ping = tasks.declare("ping");
  const recording = tasks.record();
  const transaction = { query: () => assert.fail("the database was used") };
  assert.equal((await ping.enqueue(undefined, { transaction })).id, undefined);
  for (const duplicate of [false, true]) assert.equal((await ping.enqueue(undefined, { idempotencyKey: "i" })).duplicate, duplicate);
  for (const options of [{ name: "n" }, { idempotencyKey: "i" }, { key: Uint8Array.of(255) }]) {
    await assert.rejects(ping.enqueue(undefined, { transaction, ...options }), TypeError);
  }
  const seen = recording.enqueued.map((job) => job.transaction ?? job.idempotencyKey);
  assert.deepEqual(seen, [transaction, "i", "i"]);
});
