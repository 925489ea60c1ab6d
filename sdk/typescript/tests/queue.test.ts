// What the conformance suite does not cover of puts, scans, producers and workers.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Busy, Client, connect, type HQueueError, Reject, Tasks } from "hqueue-sdk";
import { startProxy } from "./proxy";
import { all, Broker, directory, hqueue, Lines, reservePort, until } from "./support";

const HOUR_MS = 3_600_000;

test("named puts and schedules are replaced, kept, explained, listed and cancelled", async (t) => {
  const queue = await (await Broker.start(t)).client().ensureQueue("q");
  const named = { key: "k", name: "trial", delayMs: HOUR_MS };
  const first = await queue.put("t", "1", named);
  const second = await queue.put("t", "2", named);
  const kept = await queue.put("t", "3", { ...named, ifPending: "keep" });
  assert.deepEqual([first.replaced, second.replaced, kept.duplicate, kept.handle], [false, true, true, second.handle]);
  assert.equal((await queue.explain(first)).state, "cancelled");
  const pending = await queue.explain({ handle: second.handle ?? "" });
  assert.deepEqual([pending.state, pending.deliverAt], ["delayed", second.deliverAt]);
  assert.deepEqual([await queue.cancel(named), await queue.cancel(named), await queue.cancel(second)], [true, false, false]);

  await queue.put("report", "", { name: "nightly", cron: "0 3 * * *", timeZone: "Europe/Berlin" });
  const [schedule, ...others] = await all(queue.schedules());
  assert.deepEqual([schedule.topic, schedule.cron, schedule.timeZone, others], ["report", "0 3 * * *", "Europe/Berlin", []]);
  assert.equal(await queue.cancel(schedule), true);
});

test("invalid arguments are refused without a broker", async (t) => {
  const queue = new Client(`127.0.0.1:${reservePort(t)}`).queue("q");
  for (const options of [{ cron: "* * * * *" }, { delayMs: 1, deliverAt: new Date() }, { deliverAt: new Date(NaN) }]) {
    await assert.rejects(queue.put("t", "", options), TypeError);
  }
  await assert.rejects(queue.put("t", "", { delayMs: NaN }), RangeError);
  await assert.rejects(queue.put("t", {} as string), TypeError);
  await assert.rejects(queue.put("t", Buffer.alloc(17 << 20)), { code: "TOO_LARGE", maybeStored: false });
  await assert.rejects(all(queue.scan({ start: "yesterday" })), TypeError);
  await assert.rejects(
    queue.subscribe("s", () => undefined, { concurrency: 0 }),
    RangeError,
  );
  assert.throws(() => new Client({ token: "secret" }), /plaintext/);
  assert.throws(() => new Client("zk://127.0.0.1:2181"), /ZooKeeper/);
});

test("a call without a broker ends with its timeout or its signal", async (t) => {
  const url = `127.0.0.1:${reservePort(t)}`;
  const queue = new Client(url).queue("q");
  await assert.rejects(connect(url), { code: "NETWORK" });
  await assert.rejects(
    queue.subscribe("s", () => undefined),
    { code: "NETWORK" },
  );
  await assert.rejects(queue.put("t", "", { timeoutMs: 300 }), { retryable: true, maybeStored: false });
  await assert.rejects(queue.put("t", "", { signal: AbortSignal.timeout(50) }), { name: "TimeoutError" });
});

test("bytes arrive unchanged, and filters apply to scans and workers", async (t) => {
  const queue = await (await Broker.start(t)).client().ensureQueue("q", { partitions: 1 });
  const large = Buffer.alloc(3 << 20, "\xff\x00", "latin1");
  await queue.put("order.paid", large, { headers: { region: "eu", raw: Uint8Array.of(255) } });
  await queue.put("order.paid", "", { headers: { region: "us" } });
  await queue.put("user.new", "", { headers: { region: "eu" } });
  const filter = { topicPrefixes: ["order."], match: { region: "eu" } };
  const [message, ...others] = await all(queue.scan(filter));
  assert.deepEqual([message.value.equals(large), message.headerBytes("raw"), others], [true, Buffer.of(255), []]);
  assert.deepEqual(await all(queue.scan({ stop: message.id })), []);

  const seen: string[] = [];
  await queue.subscribe("s", (each) => seen.push(`${each.id} ${each.value.equals(large)}`), { ...filter, start: "earliest" });
  await until("no lag", async () => seen.length > 0 && (await queue.lag("s")).messages === 0);
  assert.deepEqual(seen, [`${message.id} true`]);
});

test("more puts than a connection can pipeline are stored in order", async (t) => {
  const queue = await (await Broker.start(t)).client().ensureQueue("q", { partitions: 1 });
  const values = Array.from({ length: 300 }, (_, number) => String(number));
  await Promise.all(values.map((value) => queue.put("t", value)));
  assert.deepEqual(
    (await all(queue.scan())).map((message) => message.text()),
    values,
  );
});

test("a put whose reply is lost is repeated only with an idempotency key", async (t) => {
  const broker = await Broker.start(t);
  const proxy = await startProxy(t, broker.url);
  const queue = await broker.client({ url: proxy.url }).ensureQueue("q", { partitions: 1 });
  proxy.losesReplyTo = "publish";
  await assert.rejects(queue.put("t", "plain"), { code: "NETWORK", maybeStored: true });
  proxy.losesReplyTo = "publish";
  assert.equal((await queue.put("t", "idempotent", { idempotencyKey: "i" })).duplicate, true);
  assert.equal((await all(queue.scan())).length, 2);
});

test("a broker that lacks a method is named as too old", async (t) => {
  const proxy = await startProxy(t, (await Broker.start(t)).url);
  proxy.hides = "identify";
  const tooOld = { code: "UNSUPPORTED", message: /too old.*identify/ };
  await assert.rejects(connect(proxy.url), tooOld);
  await assert.rejects(
    new Client(proxy.url).queue("q").subscribe("s", () => undefined),
    tooOld,
  );
});

test("a producer's memory is bounded even if its sends are not awaited", async (t) => {
  const logger = new Lines();
  const producer = new Client({ url: `127.0.0.1:${reservePort(t)}`, logger }).queue("q").producer({ bufferBytes: 1 << 20 });
  const sends = Array.from({ length: 40 }, () => producer.send("t", Buffer.alloc(1 << 20)));
  await assert.rejects(sends[39], { code: "BUFFER_FULL" });
  await assert.rejects(producer.close({ timeoutMs: 0 }), { code: "TIMEOUT" });
  await assert.rejects(sends[1], { code: "CLOSED", maybeStored: false });
  assert.equal(
    logger.lines.reduce((sum, line) => sum + Number(/dropped (\d+)/.exec(line)?.[1]), 0),
    40,
  );
});

test("a producer gives up after its retry time", async (t) => {
  const producer = new Client({ url: `127.0.0.1:${reservePort(t)}`, logger: new Lines() }).queue("q").producer({ retryForMs: 200 });
  const { receipt } = await producer.send("t", "");
  await assert.rejects(producer.close(), { code: "NETWORK" });
  await assert.rejects(receipt, { maybeStored: false });
});

test("the broker gets the reason and the stack trace of whatever a handler throws", async (t) => {
  const broker = await Broker.start(t);
  const queue = await broker.client().ensureQueue("q", { partitions: 1 });
  const long = new Error("é".repeat(5000), { cause: new RangeError("the cause") });
  const thrown = [{ status: 500 }, long, new Reject("invalid order"), Object.create(null), undefined];
  await queue.subscribe("s", (message) => Promise.reject(thrown[Number(message.text())]), {
    options: { "max-attempts": 1, ordering: "none" },
  });
  for (const index of thrown.keys()) await queue.put("t", String(index));
  // This does not use `explain`, which shows the subscriber's last error for every message that is waiting to become a dead letter.
  const reasons = [/\{ status: 500 \}/, /Error: éé/, /invalid order/, /null prototype/, /undefined/];
  let attempts = "";
  await until("every reason", async () => {
    attempts = await broker.run("attempts", "q", "s", "--format", "json");
    const errors = attempts.match(/"error": ?"[^"]*"/g)?.join() ?? "";
    return reasons.every((reason) => reason.test(errors));
  });
  assert.match(attempts, /Error: éé.*\\n\.\.\.\\n.*Caused by: RangeError: the cause\\n +at /);
  assert.doesNotMatch(attempts, /\ufffd/);
});

test("a drain that times out aborts the handler's signal", async (t) => {
  const queue = await (await Broker.start(t)).client().ensureQueue("q");
  const events: string[] = [];
  const stop = new AbortController();
  const worker = await queue.subscribe(
    "s",
    async (_message, { signal, stopping }) => {
      stopping.addEventListener("abort", () => events.push(`stopping ${signal.aborted}`));
      stop.abort();
      await once(signal, "abort");
      events.push("aborted");
    },
    { drainTimeoutMs: 200, signal: stop.signal },
  );
  await queue.put("t", "");
  await assert.rejects(worker.closed, { code: "TIMEOUT" });
  await until("the abort", () => events.length === 2);
  assert.deepEqual([events, worker.state, (await queue.lag("s")).messages], [["stopping false", "aborted"], "STOPPED", 1]);
});

test("a put picks up a rotated token", async (t) => {
  const folder = directory(t);
  const security = join(folder, "security");
  const tokenFile = join(folder, "token");
  await hqueue("auth", "init", security, "--host", "127.0.0.1");
  writeFileSync(
    tokenFile,
    await hqueue("auth", "add", security, "shop", "--grant", "admin:q", "--grant", "produce:q", "--grant", "consume:q"),
  );
  const broker = await Broker.start(t, "--security", security);
  const errors: HQueueError[] = [];
  const client = broker.client({ tls: { caFile: join(security, "ca.pem") }, tokenFile, onError: (error) => errors.push(error) });
  const queue = await client.ensureQueue("q");
  await queue.put("t", "before");
  const worker = await queue.subscribe("s", () => undefined);
  writeFileSync(tokenFile, await hqueue("auth", "rotate", security, "shop"));
  broker.program.process.kill("SIGHUP");
  await until("the end of the old token", () => errors.length > 0);
  assert.ok((await queue.put("t", "after")).id);
  await until("the worker", () => worker.state === "ACTIVE");
});

test("closing a client reports only the failures that nobody has seen", async (t) => {
  const broker = await Broker.start(t);
  for (const ignoresOne of [false, true]) {
    const client = broker.client();
    const producer = client.queue("missing").producer();
    if (ignoresOne) await producer.send("t", "");
    const early = await producer.send("t", "");
    await assert.rejects((await producer.send("t", "")).receipt, { code: "NOT_FOUND" });
    await assert.rejects(early.receipt, { code: "NOT_FOUND" });
    await assert.rejects(async () => await producer.send("t", Buffer.alloc(17 << 20)), { code: "TOO_LARGE" });
    await (ignoresOne ? assert.rejects(client.close(), { code: "NOT_FOUND" }) : client.close());
  }
});

test("an aborted send is not a failed message", async (t) => {
  const logger = new Lines();
  const producer = (await (await Broker.start(t)).client({ logger }).ensureQueue("q")).producer({ bufferBytes: 1 });
  const stop = new AbortController();
  await producer.send("t", "fills the buffer");
  const waiting = producer.send("t", "", { signal: stop.signal });
  stop.abort();
  await assert.rejects(waiting, { name: "AbortError" });
  await assert.rejects(producer.send("t", "", { signal: stop.signal }), { name: "AbortError" });
  await producer.flush();
  assert.deepEqual(logger.lines, []);
});

test("closing a client is bounded by its timeout, or by the options of the call", async (t) => {
  const broker = await Broker.start(t);
  const working = broker.client();
  const queue = await working.ensureQueue("q");
  let isRunning = false;
  await queue.subscribe("s", () => new Promise(() => (isRunning = true)), { drainTimeoutMs: HOUR_MS });
  await queue.put("t", "");
  await until("the job", () => isRunning);
  await assert.rejects(working.close({ timeoutMs: 50 }), { code: "TIMEOUT" });

  broker.program.process.kill("SIGSTOP");
  // Until its threads have handled the signal, the broker can still answer.
  const threads = `/proc/${broker.program.process.pid}/task`;
  await until("the freeze", () =>
    readdirSync(threads).every((id) => readFileSync(`${threads}/${id}/status`, "utf8").includes("(stopped)")),
  );
  const cases = [
    [100, {}, { code: "TIMEOUT" }],
    [HOUR_MS, { timeoutMs: 100 }, { code: "TIMEOUT" }],
    [HOUR_MS, { signal: AbortSignal.abort() }, { name: "AbortError" }],
  ] as const;
  for (const [timeoutMs, options, error] of cases) {
    const client = broker.client({ timeoutMs });
    const { receipt } = await client.queue("q").producer().send("t", "");
    await assert.rejects(client.close(options), error);
    await assert.rejects(receipt, { code: "CLOSED" });
  }
});

test("an option that a call does not have is refused", async (t) => {
  const client = new Client(`127.0.0.1:${reservePort(t)}`);
  const queue = client.queue("q");
  const job = new Tasks("q", { client }).task("job", () => undefined);
  const cases: [(options: never) => unknown, unknown, RegExp][] = [
    [(options) => queue.producer().send("t", "", options), { delayMs: 1 }, /send has no option delayMs/],
    [(options) => queue.put("t", "", options), { delay: 1 }, /put has no option delay\. It takes: .*delayMs/],
    [(options) => queue.subscribe("s", () => undefined, options), { timeoutMs: 1 }, /subscribe has no option timeoutMs/],
    [(options) => job.enqueue(undefined, options), { partition: 0 }, /enqueue has no option partition/],
    [(options) => job.enqueue(undefined, options), { key: null }, /key of enqueue is null/],
    [(options) => new Busy("x", options), 60_000, /must be an object.*retryAfterMs/],
    [(options) => new Client(options), { tls: { ca: "ca.pem" } }, /tls has no option ca/],
  ];
  for (const [call, options, message] of cases) await assert.rejects(async () => call(options as never), { name: "TypeError", message });
});
