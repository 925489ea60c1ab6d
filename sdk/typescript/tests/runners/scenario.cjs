// What an application's test does with the SDK while its timers are fake. Each runner's file passes in its own functions.

const assert = require("node:assert/strict");
const { once } = require("node:events");
const { createServer } = require("node:net");

async function useTheSdk({ Tasks }, { Broker }) {
  const broker = await Broker.start();
  process.env.HQUEUE_CONNECT = broker.url;
  const tasks = new Tasks("jobs", { logger: { warn() {}, error() {} } });
  const expected = new Set(["one", "named", "many", "outage"]);
  const stop = new AbortController();
  const mail = tasks.task("mail", ({ to }) => {
    expected.delete(to);
    if (expected.size === 0) stop.abort();
  });
  try {
    const recording = tasks.record();
    await tasks.enqueueMany([mail.job({ to: "recorded" })]);
    await mail.call({ to: "called" });
    recording.stop();
    assert.equal(recording.enqueued.length, 1);

    const { jobId } = await mail.enqueue({ to: "one" });
    await mail.enqueue({ to: "named" }, { name: "trial" });
    assert.equal(await tasks.enqueueMany([mail.job({ to: "many" })]), 1);
    assert.equal((await tasks.status(jobId)).state, "queued");

    await broker.kill();
    await assert.rejects(mail.enqueue({ to: "timed out" }, { timeoutMs: 200 }), { name: "HQueueError" });
    await Promise.all([mail.enqueue({ to: "outage" }, { timeoutMs: 60_000 }), broker.restart()]);

    await tasks.run({ signal: stop.signal });
    assert.equal(expected.size, 0);
    assert.equal((await tasks.status(jobId)).state, "succeeded");
  } finally {
    await tasks.close().finally(() => broker.close());
  }
}

/** The server never answers. No runner fakes `process.uptime`. */
async function timeOut({ Tasks }, advance) {
  const server = createServer((socket) => socket.on("error", () => {}).resume());
  await once(server.listen(0, "127.0.0.1"), "listening");
  process.env.HQUEUE_CONNECT = `127.0.0.1:${server.address().port}`;
  const tasks = new Tasks("jobs", { logger: { warn() {}, error() {} } });
  try {
    const rejected = assert.rejects(tasks.declare("mail").enqueue({}, { timeoutMs: 60_000 }), { name: "HQueueError" });
    await once(server, "connection");
    const startedAt = process.uptime();
    await advance(61_000);
    await rejected;
    assert.ok(process.uptime() - startedAt < 30, "the call has timed out in real time");
  } finally {
    server.close();
    await tasks.close();
  }
}

/** The variable FAKE says whether the timers are faked `before` or `after` the SDK is loaded. */
module.exports = function declare({ test, load, fake, advance, restore }) {
  const sdk = () => Promise.all([load("hqueue-sdk"), load("hqueue-sdk/testing")]);

  test("the SDK works with fake timers, and after them", async () => {
    if (process.env.FAKE === "after") await sdk();
    fake();
    try {
      await useTheSdk(...(await sdk()));
      await timeOut(await load("hqueue-sdk"), advance);
    } finally {
      restore();
    }
    await useTheSdk(...(await sdk()));
  });
};
