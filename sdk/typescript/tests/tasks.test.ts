// The task layer.

import assert from "node:assert/strict";
import { once } from "node:events";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Busy, Tasks, type TasksOptions, type WorkerOptions } from "hqueue-sdk";
import { startProxy } from "./proxy";
import { all, atEnd, Broker, directory, hqueue, Lines, until } from "./support";

const HOUR_MS = 3_600_000;

function define(t: TestContext, options: TasksOptions): Tasks {
  const tasks = new Tasks("jobs", { logger: new Lines(), ...options });
  atEnd(t, () => tasks.close());
  return tasks;
}

async function work(tasks: Tasks, options?: WorkerOptions): Promise<void> {
  void tasks.run(options);
  await until("the worker", () => tasks.state === "ACTIVE");
}

test("jobs have the format that the other languages use", async (t) => {
  const tasks = define(t, { client: (await Broker.start(t)).client() });
  const mail = tasks.task("mail", (args: { to: string }) => args.to);
  await mail.enqueue({ to: "a" });
  await mail.enqueue({ to: "a" });
  await mail.enqueue({ to: "a" }, { key: "given" });
  await mail.enqueue({ to: "a" }, { name: "named", delayMs: 0 });
  const stored = await until("all jobs", async () => {
    const messages = await all(tasks.queue.scan());
    return messages.length === 4 ? messages : undefined;
  });
  assert.ok(stored.every((message) => message.topic === "mail" && message.text() === '{"to":"a"}'));
  const keys = new Set(stored.map((message) => message.key));
  assert.deepEqual([keys.size, keys.has("given"), keys.has("named"), keys.has(undefined)], [4, true, true, false]);
  assert.equal(stored.filter((message) => message.key?.startsWith("hq-any-")).length, 2);
  await mail.enqueue({ to: "a" }, { name: "later", delayMs: HOUR_MS });
  assert.deepEqual([await tasks.cancel({ name: "later" }), await tasks.cancel({ name: "later" })], [true, false]);
});

test("a key runs as many jobs as its limit", async (t) => {
  const tasks = define(t, { client: (await Broker.start(t)).client(), partitions: 1 });
  const started: string[] = [];
  let isOpen = false;
  const mail = tasks.task("mail", async ({ to }: { to: string }) => {
    started.push(to);
    await until("the gate", () => isOpen);
  });
  for (let n = 0; n < 6; n++) await mail.enqueue({ to: "acme" }, { key: "acme" });
  await work(tasks, { options: { "concurrency-per-key": 3, keyless: "parallel" } });
  await until("three jobs", () => started.length >= 3);
  await mail.enqueue({ to: "globex" }, { key: "globex" });
  await until("the other key", () => started.includes("globex"));
  isOpen = true;
  assert.deepEqual(started, ["acme", "acme", "acme", "globex"]);
  await until("the other jobs", () => started.length === 7);
});

test("a job passes the backlog of another task", async (t) => {
  const tasks = define(t, { client: (await Broker.start(t)).client(), partitions: 1 });
  const started: string[] = [];
  const newsletter = tasks.task("newsletter", async () => {
    started.push("newsletter");
    // Quick jobs could all fit into one batch.
    await sleep(100);
  });
  const reset = tasks.task("reset", () => started.push("reset"));
  for (let n = 0; n < 100; n++) await newsletter.enqueue();
  await reset.enqueue();
  await work(tasks, { concurrency: 2 });
  await until("the reset", () => started.includes("reset"));
  assert.ok(started.indexOf("reset") < 50, `${started.indexOf("reset")} jobs went first`);
});

test("each kind of bad job has its outcome", async (t) => {
  const calls: string[] = [];
  const broker = await Broker.start(t);
  const tasks = define(t, {
    client: broker.client(),
    around: async ({ message }, run) => {
      calls.push(`${message.topic} ${message.attempt}`);
      await run();
    },
  });
  const failing = tasks.task("failing", () => Promise.reject(new Error("boom")), { attempts: 2 });
  const busy = tasks.task("busy", () => Promise.reject(new Busy("later", { retryAfterMs: HOUR_MS })), { attempts: 1 });
  const parse = (): { n: number } => assert.fail("not a number");
  const parsed = tasks.task("parsed", ({ n }) => n, { parse, attempts: 1 });
  await work(tasks, { options: { "retry-min": "10ms", "retry-max": "20ms" } });
  assert.match(await broker.run("definitions", "jobs"), /keyless = "parallel"/);
  const cases = [
    [await failing.enqueue(), /Error: boom/],
    [await parsed.enqueue({ n: 1 }), /not a number/],
    [await tasks.queue.put("failing", "[1]", { key: "list" }), /not a JSON object/],
  ] as const;
  for (const [receipt, reason] of cases) {
    await until(String(reason), async () => {
      const [standing] = (await tasks.queue.explain(receipt)).subscribers;
      return standing.state === "dead_lettered" && reason.test(standing.lastError ?? "");
    });
  }
  await busy.enqueue();
  await tasks.queue.put("new", "{}", { key: "unknown" });
  await until("the deferrals", async () => {
    const attempts = await broker.run("attempts", "jobs", "tasks", "--format", "json");
    return /"busy".*later/.test(attempts) && /"busy".*unknown task new/.test(attempts);
  });
  assert.deepEqual(calls.sort(), ["busy 1", "failing 1", "failing 2", "parsed 1"]);
});

test("an enqueue whose reply is lost stores one job, or says that it may have", async (t) => {
  const broker = await Broker.start(t);
  const proxy = await startProxy(t, broker.url);
  await broker.client().ensureQueue("jobs");
  const tasks = define(t, { client: broker.client({ url: proxy.url }) });
  const job = tasks.task("job", () => undefined);
  proxy.losesReplyTo = "publish";
  await job.enqueue();
  assert.equal((await all(tasks.queue.scan())).length, 1);
  proxy.losesReplyTo = "publishNamed";
  assert.equal((await job.enqueue(undefined, { name: "far", delayMs: HOUR_MS })).replaced, true);
  proxy.losesReplyTo = "publishNamed";
  await assert.rejects(job.enqueue(undefined, { name: "soon", delayMs: 1 }), { maybeStored: true });
});

test("a worker and an enqueue wait for the broker, and an invalid option fails at once", async (t) => {
  const broker = await Broker.start(t);
  await broker.program.kill();
  const logger = new Lines();
  const tasks = define(t, { client: broker.client(), logger });
  let runs = 0;
  const job = tasks.task("job", () => (runs += 1));
  const stop = new AbortController();
  const stopped = tasks.run({ signal: stop.signal });
  await until("the log", () => logger.with("is waiting for the broker").length > 0);
  assert.equal(tasks.state, "CONNECTING");
  stop.abort();
  await stopped;

  const running = tasks.run();
  const enqueued = job.enqueue();
  await broker.restart();
  await enqueued;
  await until("the job", () => runs === 1);
  await tasks.close();
  await running;
  await assert.rejects(tasks.run({ options: { "no-such-option": 1 } }), { code: "INVALID" });
});

test("a worker declares its schedules, and reports only those that the code has lost", async (t) => {
  const client = (await Broker.start(t)).client();
  const old = define(t, { client });
  for (const name of ["kept", "removed", "unscheduled"]) old.task(name, () => undefined, { cron: "0 3 * * *" });
  await old.task("customer", () => undefined).enqueue(undefined, { name: "report", key: "acme", everyMs: HOUR_MS });
  await work(old);
  await until("the schedules", async () => (await all(old.queue.schedules())).length === 4);
  await old.close();

  const logger = new Lines();
  const tasks = define(t, { client, logger });
  tasks.task("kept", () => undefined, { cron: "0 3 * * *" });
  for (const name of ["unscheduled", "customer"]) tasks.task(name, () => undefined);
  await work(tasks);
  const line = await until("the report", () => logger.lines[0]);
  assert.deepEqual(/for the tasks (.*)\. See/.exec(line)?.[1].split(", ").sort(), ["removed", "unscheduled"]);
  assert.equal((await all(tasks.queue.schedules())).length, 4);
});

test("enqueuing needs only the produce grant, and working only the consume grant", async (t) => {
  const security = join(directory(t), "security");
  const admin = await hqueue("auth", "init", security, "--host", "127.0.0.1");
  const produce = await hqueue("auth", "add", security, "web", "--grant", "produce:jobs");
  const consume = await hqueue("auth", "add", security, "worker", "--grant", "consume:jobs");
  const broker = await Broker.start(t, "--security", security);
  const logger = new Lines();
  const clientWith = (token: string) => broker.client({ tls: { caFile: join(security, "ca.pem") }, token, logger });
  await clientWith(admin).ensureQueue("jobs");
  const web = define(t, { client: clientWith(produce), logger });
  const worker = define(t, { client: clientWith(consume), logger });
  let runs = 0;
  worker.task("job", () => (runs += 1), { everyMs: HOUR_MS });
  await web.task("job", () => undefined).enqueue();
  await work(worker);
  await until("the job and the warning", () => runs === 1 && logger.lines.length > 0);
  await worker.close();
  assert.match(logger.lines.join("\n"), /^[^\n]*without declaring its schedules \(job\).*produce:jobs$/);
  await assert.rejects(web.run(), { code: "FORBIDDEN" });
});

test("a recording validates like a broker's client, and follows names", async () => {
  const tasks = new Tasks("jobs");
  const mail = tasks.task("mail", (args: { to: string; at?: unknown }, { message }) => `${args.to} ${message.attempt}`);
  assert.throws(() => tasks.task("mail", () => undefined), /two tasks/);
  assert.throws(() => tasks.task("zone", () => undefined, { timeZone: "UTC" }), TypeError);
  // @ts-expect-error A schedule has no arguments to give.
  tasks.task("needs-arguments", (args: { to: string }) => args.to, { everyMs: HOUR_MS });
  assert.equal(await tasks.task("no-arguments", (_args, { message }) => message.topic, { everyMs: HOUR_MS }).call(), "no-arguments");
  assert.equal(await mail.call({ to: "a" }), "a 1");

  const recording = tasks.record();
  const named = { name: "n", delayMs: 1 };
  await mail.enqueue({ to: "a", at: new Date(0) }, named);
  assert.equal((await mail.enqueue({ to: "b" }, named)).replaced, true);
  assert.deepEqual([await tasks.cancel({ name: "n" }), await tasks.cancel({ name: "n" })], [true, false]);
  await assert.rejects(mail.enqueue({ to: "c" }, { name: "n" }), TypeError);
  await assert.rejects(mail.enqueue({ to: "c", at: new Map() }), TypeError);
  // @ts-expect-error The argument has the handler's type.
  await assert.rejects(mail.enqueue("c"), TypeError);
  assert.deepEqual(recording.enqueued, [
    { task: "mail", args: { to: "a", at: "1970-01-01T00:00:00.000Z" }, ...named },
    { task: "mail", args: { to: "b" }, ...named },
  ]);
});

test("a job that times out on its last attempt does not run again", async (t) => {
  const broker = await Broker.start(t);
  const tasks = define(t, { client: broker.client() });
  let runs = 0;
  const slow = tasks.task(
    "slow",
    async (_args, { signal }) => {
      runs += 1;
      await once(signal, "abort");
      signal.throwIfAborted();
    },
    { attempts: 1 },
  );
  await work(tasks, { options: { "retry-min": "10ms", "retry-max": "20ms" } });
  const receipt = await slow.enqueue();
  await until("the start", () => runs > 0);
  await broker.run("set_subscriber", "jobs", "tasks", "--max-run-time", "1s");
  await until("the dead letter", async () => (await tasks.queue.explain(receipt)).subscribers[0].state === "dead_lettered");
  assert.equal(runs, 1);
});

test("missing schedules are declared again after a lost connection", async (t) => {
  const broker = await Broker.start(t);
  const client = broker.client();
  const tasks = define(t, { client });
  for (const name of ["changed", "lost"]) tasks.task(name, () => undefined, { everyMs: HOUR_MS });
  const declared = async () => {
    await until("the schedules", async () => (await all(tasks.queue.schedules())).length === 2);
    return (await all(tasks.queue.schedules())).find(({ name }) => name === "changed")?.everyMs;
  };
  await work(tasks);
  await declared();
  await broker.run("disable", "jobs");
  await broker.run("drop", "jobs", "--yes");
  await client.ensureQueue("jobs");
  await declared();

  await tasks.queue.put("changed", "{}", { name: "changed", key: "changed", everyMs: 2 * HOUR_MS });
  await tasks.cancel({ name: "lost" });
  await broker.restart();
  assert.equal(await declared(), 2 * HOUR_MS);
});

test("closing waits for enqueues, reports a drain that times out, and allows another run", async (t) => {
  const broker = await Broker.start(t);
  process.env.HQUEUE_CONNECT = broker.url;
  atEnd(t, () => delete process.env.HQUEUE_CONNECT);
  const tasks = define(t, {});
  let isRunning = false;
  const enqueued = tasks.task("endless", () => new Promise(() => (isRunning = true))).enqueue();
  await tasks.close();
  assert.ok((await enqueued).id);

  const running = assert.rejects(tasks.run({ drainTimeoutMs: 50 }), { code: "TIMEOUT" });
  await until("the job", () => isRunning);
  await assert.rejects(tasks.close(), { code: "TIMEOUT" });
  await running;

  const client = broker.client();
  await client.close();
  await assert.rejects(define(t, { client }).run(), { code: "CLOSED" });
});
