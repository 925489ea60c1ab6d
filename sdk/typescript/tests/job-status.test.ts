// What the conformance suite cannot test of job ids and their status.

import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { type Receipt, Tasks } from "hqueue-sdk";
import { all, Broker } from "./support";

test("a job id does not change the shape of a receipt or a message", async (t) => {
  const queue = await (await Broker.start(t)).client().ensureQueue("q", { partitions: 1 });
  const producer = queue.producer();
  const sent = await producer.send("t", "v");
  await producer.flush();
  const receipt = await sent.receipt;
  const [message] = await all(queue.scan());
  const literal: Receipt = { partition: 0, id: message.id, duplicate: false, replaced: false };
  assert.deepEqual(receipt, literal);
  const parsed = JSON.parse(JSON.stringify(receipt)) as Receipt;
  assert.deepEqual(parsed, receipt);
  assert.equal((await queue.explain(parsed)).state, "stored");
  for (const each of [receipt, message]) {
    assert.equal(each.jobId, `0-${message.id.replace(":", "-")}`);
    assert.doesNotMatch(JSON.stringify(each) + inspect(each), /jobId/);
    assert.match(JSON.stringify(Object.assign(each, { jobId: "mine" })), /"jobId":"mine"/);
  }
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
