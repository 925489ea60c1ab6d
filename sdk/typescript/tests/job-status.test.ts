// What the conformance suite cannot test of job ids and their status.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Receipt, Tasks } from "hqueue-sdk";
import { all, Broker } from "./support";

test("the job id is in the JSON and the copies of a receipt or a message", async (t) => {
  const client = (await Broker.start(t)).client();
  const queue = await client.ensureQueue("q", { partitions: 1 });
  const producer = queue.producer();
  const sent = await producer.send("t", "v");
  await producer.flush();
  const mail = new Tasks("q", { client }).declare("mail");
  const receipts = [await sent.receipt, await queue.put("t", "v"), await mail.enqueue(), await mail.enqueue(undefined, { idempotencyKey: "i" })];
  const messages = await all(queue.scan());
  for (const [index, receipt] of receipts.entries()) {
    const message = messages[index];
    const jobId = `0-${message.id.replace(":", "-")}`;
    const parsed = JSON.parse(JSON.stringify(receipt)) as Receipt;
    for (const each of [parsed, { ...receipt }, JSON.parse(JSON.stringify(message)) as Receipt]) assert.equal(each.jobId, jobId);
    assert.equal((await queue.explain(parsed)).state, "stored");
  }
  const delayed = await mail.enqueue(undefined, { name: "later", delayMs: 3_600_000 });
  assert.match(JSON.stringify(delayed), new RegExp(`"jobId":"${delayed.handle}"`));
});

test("explain passes on the outcome", async (t) => {
  const broker = await Broker.start(t);
  const queue = await broker.client().ensureQueue("q", { partitions: 1 });
  await broker.run("add_subscriber", "q", "s");
  await broker.run("pause", "q", "s");
  const explanation = await queue.explain(await queue.put("t", "v"));
  for (const each of [explanation, explanation.subscribers[0]]) assert.deepEqual([each.outcome, each.outcomeReason], ["queued", "paused"]);
});

test("a recording checks the id, and needs no broker", async () => {
  const tasks = new Tasks("jobs");
  tasks.record();
  const { jobId } = await tasks.declare("mail").enqueue();
  assert.deepEqual(await tasks.status(jobId), { state: "unknown", reason: "recording", attempts: 0 });
  for (const wrong of [undefined, null, "", 17, { jobId }]) await assert.rejects(tasks.status(wrong as string), /^TypeError: jobId/);
});
