// Cancelling a job by its id.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test, type TestContext } from "node:test";
import { Client, Tasks } from "hqueue-sdk";
import { startProxy } from "./proxy";
import { atEnd, Broker, until } from "./support";

const CANCELLED = ["skipped", "cancelled"];
const LATER = { delayMs: 3_600_000 };

async function outcome(tasks: Tasks, jobId: string): Promise<unknown[]> {
  const { state, reason } = await tasks.status(jobId);
  return [state, reason];
}

test("running and queued jobs are cancelled, and a finished one is not", async (t) => {
  const tasks = new Tasks("jobs", { client: (await Broker.start(t)).client() });
  const started: string[] = [];
  const step = tasks.task<{ tag: string }>("step", async ({ tag }, { signal }) => {
    started.push(tag);
    if (tag !== "running") return;
    await once(signal, "abort");
    signal.throwIfAborted();
  });
  const [running, queued, last] = await tasks.enqueueManyWithIds(["running", "queued", "last"].map((tag) => step.job({ tag }, { key: "k" })));
  const worker = tasks.run();
  atEnd(t, () => Promise.allSettled([tasks.close(), worker]));
  await until("the first job", () => started.length === 1);
  for (const jobId of [queued, running]) {
    assert.equal(await tasks.cancelJob(jobId), true);
    assert.deepEqual(await outcome(tasks, jobId), CANCELLED);
  }
  await until("the last job", async () => (await tasks.status(last)).state === "succeeded");
  assert.equal(await tasks.cancelJob(last), false);
  assert.deepEqual(started, ["running", "last"]);
});

test("a lost reply is retried, and a malformed id and an unknown method are reported", async (t) => {
  const proxy = await startProxy(t, (await Broker.start(t)).url);
  const client = new Client({ url: proxy.url });
  atEnd(t, () => client.close());
  const tasks = new Tasks("jobs", { client });
  const { jobId } = await tasks.declare("mail").enqueue(undefined, LATER);
  proxy.losesReplyTo = "cancelJob";
  assert.equal(await tasks.cancelJob(jobId), true);
  assert.equal(proxy.losesReplyTo, undefined);
  await assert.rejects(tasks.cancelJob("trial"), { code: "INVALID", message: /invalid job id/ });
  proxy.hides = "cancelJob";
  await assert.rejects(tasks.cancelJob(jobId), { code: "UNSUPPORTED", message: /too old/ });
});

test("a recording lists every id, and cancels only its own jobs", async () => {
  const tasks = new Tasks("jobs");
  const mail = tasks.declare("mail");
  const recording = tasks.record();
  const idempotent = mail.job(undefined, { idempotencyKey: "i" });
  const ids = [...(await tasks.enqueueManyWithIds([idempotent])), "0-1700000000000-0"];
  assert.deepEqual(await Promise.all(ids.map((id) => tasks.cancelJob(id))), [true, false]);
  await tasks.enqueueMany([idempotent]);
  const states = await Promise.all(ids.map(async (id) => (await tasks.status(id)).state));
  assert.deepEqual(states, ["skipped", "unknown"]);
  assert.deepEqual([recording.cancelledJobs, recording.cancelled], [ids, []]);
});

test("an argument of the wrong type is refused", async () => {
  const tasks = new Tasks("jobs");
  tasks.record();
  for (const wrong of [undefined, null, "", 17]) await assert.rejects(tasks.cancelJob(wrong as string), /^TypeError: jobId/);
  await assert.rejects(tasks.cancel("0-1700000000000-0" as never), /^TypeError: .*use cancelJob/);
});

for (const target of ["broker", "recording"]) {
  const setUp = async (t: TestContext) => {
    const tasks = new Tasks("jobs", { client: target === "broker" ? (await Broker.start(t)).client() : undefined });
    if (target === "recording") tasks.record();
    return { tasks, mail: tasks.declare("mail") };
  };

  test(`a cancel can be repeated, and frees the name (${target})`, async (t) => {
    const { tasks, mail } = await setUp(t);
    const [unwanted, wanted] = await tasks.enqueueManyWithIds(["unwanted", "wanted"].map((name) => mail.job(undefined, { name, ...LATER })));
    assert.deepEqual([await tasks.cancelJob(unwanted), await tasks.cancelJob(unwanted)], [true, true]);
    assert.deepEqual(await outcome(tasks, unwanted), CANCELLED);
    assert.notDeepEqual(await outcome(tasks, wanted), CANCELLED);
    assert.deepEqual([await tasks.cancel({ name: "unwanted" }), await tasks.cancel({ name: "wanted" })], [false, true]);
  });

  test(`a schedule is cancelled only by its name (${target})`, async (t) => {
    const { tasks, mail } = await setUp(t);
    const { jobId } = await mail.enqueue(undefined, { name: "yearly", cron: "@yearly" });
    await assert.rejects(tasks.cancelJob(jobId), { code: "WRONG_STATE" });
    assert.equal(await tasks.cancel({ name: "yearly" }), true);
  });
}
