// The ids of a bulk enqueue.

import assert from "node:assert/strict";
import { test } from "node:test";
import { EnqueueManyError, type Job, type JobOptions, Tasks } from "hqueue-sdk";
import { all, Broker, until } from "./support";

test("each id is that of its job, across chunks and partitions", async (t) => {
  const tasks = new Tasks("jobs", { client: (await Broker.start(t)).client() });
  const note = tasks.declare<{ n: number }>("note");
  const jobs = Array.from({ length: 2500 }, (_, n) => {
    const kinds = [{}, { key: `k${n % 7}` }, { delayMs: 1 }, { idempotencyKey: `i${n}` }, { name: `n${n}` }];
    return note.job({ n }, kinds[n % kinds.length]);
  });
  const ids = await tasks.enqueueManyWithIds(jobs);
  await until("the delayed jobs", async () => (await all(tasks.queue.scan())).length === jobs.length);
  const messages = await all(tasks.queue.scan());
  const stored = new Map(messages.map((message) => [message.jobId, message.json()]));
  assert.deepEqual(
    ids.map((id) => stored.get(id)),
    jobs.map(({ args }) => args),
  );
  assert.equal(new Set(messages.map(({ partition }) => partition)).size, 4);
});

test("a duplicate has the id of its original", async (t) => {
  const tasks = new Tasks("jobs", { client: (await Broker.start(t)).client() });
  const ping = tasks.declare("ping");
  const delayMs = 3_600_000;
  const kinds: JobOptions[] = [{ idempotencyKey: "i" }, { idempotencyKey: "d", delayMs }, { name: "n", delayMs, ifPending: "keep" }];
  for (const isRecorded of [false, true]) {
    if (isRecorded) tasks.record();
    for (const options of kinds) {
      const once = ping.job(undefined, options);
      const [first, other, repeat] = await tasks.enqueueManyWithIds([once, ping.job(), once]);
      assert.deepEqual([repeat, (await ping.enqueue(undefined, options)).jobId], [first, first]);
      assert.notEqual(other, first);
    }
  }
});

test("a transaction, or anything but an array, is refused before a job is stored", async () => {
  const tasks = new Tasks("jobs");
  const ping = tasks.declare("ping");
  const recording = tasks.record();
  const transaction = { query: () => assert.fail("the database was used") };
  const jobs = [...Array<Job>(2500).fill(ping.job()), ping.job(undefined, { transaction })];
  await assert.rejects(tasks.enqueueManyWithIds(jobs), /^TypeError: the job at index 2500 has a transaction/);
  await assert.rejects(tasks.enqueueManyWithIds(new Set([ping.job()]) as never), /^TypeError: .*takes an array/);
  assert.deepEqual(await tasks.enqueueManyWithIds([]), []);
  assert.deepEqual(recording.enqueued, []);
});

test("a failure says which jobs are stored", async () => {
  const tasks = new Tasks("jobs");
  tasks.record();
  const error: unknown = await tasks.enqueueManyWithIds([tasks.declare("ping").job(), null as never]).catch((thrown) => thrown);
  assert.ok(error instanceof EnqueueManyError);
  assert.deepEqual([error.taken, error.failures.map(({ index }) => index)], [2, [1]]);
});
