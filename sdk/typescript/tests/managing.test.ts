// What the conformance suite cannot test of the calls that manage jobs.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { Client, type HQueueError, Tasks } from "hqueue-sdk";
import { startProxy } from "./proxy";
import { all, atEnd, Broker, reservePort, until } from "./support";

const LATER = { delayMs: 3_600_000 };

/** A job that does not end, behind a proxy. */
async function setUp(t: TestContext) {
  const proxy = await startProxy(t, (await Broker.start(t)).url);
  const client = new Client({ url: proxy.url });
  atEnd(t, () => client.close());
  const tasks = new Tasks("jobs", { client });
  const mail = tasks.declare<object>("mail");
  const { jobId } = await mail.enqueue({}, LATER);
  return { proxy, client, tasks, mail, jobId };
}

test("more waits than one connection takes all end with their job", async (t) => {
  const { tasks, jobId } = await setUp(t);
  const waits = Promise.all(Array.from({ length: 100 }, () => tasks.wait(jobId)));
  await assert.rejects(tasks.wait(jobId, { timeoutMs: 50 }), { code: "TIMEOUT", message: /still scheduled/ });
  await tasks.cancelJob(jobId);
  for (const { reason } of await waits) assert.equal(reason, "cancelled");
  assert.equal((await tasks.wait(jobId, { timeoutMs: 0 })).state, "skipped");
});

test("a signal ends only its own wait, and closing the client ends the rest", async (t) => {
  const { proxy, client, tasks, jobId } = await setUp(t);
  const stop = new AbortController();
  proxy.holds = "awaitJob";
  const aborted = assert.rejects(tasks.wait(jobId, { signal: stop.signal }), { name: "AbortError" });
  const closed = assert.rejects(tasks.wait(jobId), { code: "CLOSED" });
  await until("the call", () => proxy.release);
  stop.abort();
  await aborted;
  await client.close();
  await closed;
  await assert.rejects(tasks.wait(jobId), { code: "CLOSED" });
});

test("a wait without a broker times out, and says why", async (t) => {
  const tasks = new Tasks("jobs", { client: new Client(`127.0.0.1:${reservePort(t)}`) });
  await assert.rejects(tasks.wait("0-1-0", { timeoutMs: 0 }), (error: HQueueError) => {
    return error.code === "TIMEOUT" && (error.cause as HQueueError).code === "NETWORK";
  });
});

test("after a lost reply, a wait is repeated and a retry is not", async (t) => {
  const { proxy, tasks, jobId } = await setUp(t);
  proxy.losesReplyTo = "retryJob";
  await assert.rejects(tasks.retryJob(jobId), { code: "NETWORK", maybeStored: true });
  await tasks.cancelJob(jobId);
  proxy.losesReplyTo = "awaitJob";
  assert.equal((await tasks.wait(jobId)).state, "skipped");
  assert.equal(proxy.losesReplyTo, undefined);
});

test("a list has the fields of each job, and fetches a page only when it is needed", async (t) => {
  const { proxy, tasks, mail } = await setUp(t);
  await tasks.pause();
  const ids = await tasks.enqueueManyWithIds(Array.from({ length: 150 }, (_, number) => mail.job({ number }, { key: "ann" })));
  const jobs = await all(tasks.jobs("queued", { task: "mail", key: Buffer.from("ann") }));
  assert.deepEqual(jobs.map((job) => job.jobId), ids);
  const { queuedAt, status, ...texts } = jobs[0];
  assert.deepEqual(texts, { jobId: ids[0], task: "mail", key: "ann", arguments: '{"number":0}' });
  assert.ok(queuedAt instanceof Date);
  assert.equal(status.state, "queued");
  const started = tasks.jobs("queued");
  await started.next();
  proxy.hides = "listJobsByState";
  await assert.rejects(all(started), { code: "UNSUPPORTED" });
});

test("a recording answers without a broker", async () => {
  const tasks = new Tasks("jobs");
  tasks.record();
  const { jobId } = await tasks.declare("mail").enqueue();
  await tasks.pause();
  await tasks.unpause({ task: "mail" });
  const none = { queued: 0, running: 0, retrying: 0, dead: 0, isPaused: false };
  assert.deepEqual(await tasks.counts(), { ...none, scheduled: 0 });
  assert.deepEqual(await tasks.counts({ task: "mail" }), { ...none, scheduled: undefined });
  assert.deepEqual(await all(tasks.jobs("queued")), []);
  assert.equal(await tasks.retryJob(jobId), false);
  assert.deepEqual(await tasks.wait(jobId), await tasks.status(jobId));
});

test("a mistaken task pauses nothing", async () => {
  const tasks = new Tasks("jobs");
  tasks.record();
  for (const wrong of ["mail", { task: "" }, { task: null }, tasks.declare("mail")]) {
    await assert.rejects(tasks.pause(wrong as never), TypeError);
  }
});

test("a direct call can be the last attempt", async () => {
  const tasks = new Tasks("jobs");
  const [once, twice] = [1, 2].map((attempts) => tasks.task(`task-${attempts}`, (_args, { message }) => message.isLastAttempt, { attempts }));
  assert.deepEqual([await once.call(), await twice.call(), await twice.call(undefined, { isLastAttempt: true })], [true, false, true]);
});
