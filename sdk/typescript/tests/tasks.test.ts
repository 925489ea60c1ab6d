// What the conformance suite cannot test of the task layer.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Reject, Tasks, type TasksOptions, type WorkerOptions } from "hqueue-sdk";
import { all, atEnd, Broker, Lines, until } from "./support";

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

test("a worker gets the dates of each job", async (t) => {
  const client = (await Broker.start(t)).client();
  const tasks = define(t, { client, partitions: 1 });
  const got: Record<string, unknown> = {};
  const remind = tasks.task("remind", ({ id, at }: { id: string; at: unknown }) => void (got[id] = at));
  const at = new Date(0);
  // These are the stored forms, which later releases must read too.
  const headers = { "typescript-dates": '[["at"],["missing","at"],["id"]]' };
  await remind.enqueue({ id: "plain", at });
  await remind.enqueue({ id: "named", at }, { name: "n", delayMs: 1 });
  await tasks.enqueueMany([remind.job({ id: "bulk", at })]);
  await remind.enqueue({ id: "copied", at: at.toJSON() }, { headers });
  await client.queue("jobs").put("remind", '{"id":"stored","at":"1970-01-01T00:00:00.000Z"}', { headers });
  await work(tasks);
  await until("the jobs", () => Object.keys(got).length === 5);
  assert.deepEqual(got, { plain: at, named: at, bulk: at, copied: at.toJSON(), stored: at });
});

test("the hook sees the failure of parse", async (t) => {
  const seen: string[] = [];
  const logger = new Lines();
  const tasks = define(t, {
    client: (await Broker.start(t)).client(),
    logger,
    around: ({ message }, run) => run().finally(() => seen.push(message.topic)),
  });
  const parse = (): { n: number } => assert.fail("not a number");
  // A name needs no time.
  await tasks.task("parsed", ({ n }) => n, { parse, attempts: 1 }).enqueue({ n: 1 }, { name: "now" });
  await work(tasks);
  assert.match(await until("the error", () => logger.with("failed on its last attempt")[0]), /not a number/);
  assert.deepEqual(seen, ["parsed"]);
});

test("lossyArguments lets JSON change the arguments", async (t) => {
  const tasks = define(t, { client: (await Broker.start(t)).client(), lossyArguments: true });
  const seen: unknown[] = [];
  const echo = tasks.task("echo", ({ value }: { value: unknown }) => seen.push(value));
  await assert.rejects(echo.enqueue({ value: new Map() }), TypeError);
  await echo.enqueue({ value: [new Error("x"), undefined, Uint8Array.of(7)] }, { key: "k" });
  await tasks.queue.put("echo", '{"value": 9007199254740993}', { key: "k" });
  await work(tasks);
  await until("both jobs", () => seen.length === 2);
  assert.deepEqual(seen, [[{}, null, { 0: 7 }], 2 ** 53]);
});

test("each job starts in the worker's async context, and its final failure is logged once in its own", async (t) => {
  // This many quick jobs of one key arrive in batches.
  const count = 200;
  const user = new AsyncLocalStorage<string>();
  const inherited = new Set<string | undefined>();
  const errors: string[] = [];
  const logger = { warn: () => undefined, error: (line: string) => errors.push(`${user.getStore()} ${line}`) };
  const tasks = define(t, { client: (await Broker.start(t)).client(), logger });
  const logIn = ({ n }: { n: number }) => {
    inherited.add(user.getStore());
    user.enterWith(`user-${n}`);
    if (n === count) throw new Reject("no such user");
  };
  const task = tasks.task("log-in", logIn);
  await tasks.enqueueMany(Array.from({ length: count }, (_, index) => task.job({ n: index + 1 }, { key: "k" })));
  await user.run("worker", () => work(tasks));
  await until("the error", () => errors.length > 0);
  await tasks.close();
  assert.deepEqual([...inherited], ["worker"]);
  assert.equal(errors.length, 1);
  assert.match(errors[0], /^user-200 .*no such user\n +at /);
});

test("a task can be defined while a job is running", async (t) => {
  const tasks = define(t, { client: (await Broker.start(t)).client() });
  const ran = new Set<string>();
  const early = tasks.task("early", async () => {
    ran.add("early");
    await until("the other task", () => ran.has("late"));
  });
  const receipt = await early.enqueue();
  await work(tasks);
  await until("the first job", () => ran.has("early"));
  await tasks.task("late", () => ran.add("late"), { everyMs: HOUR_MS }).enqueue();
  await until("its end", async () => (await tasks.queue.explain(receipt)).subscribers[0].state === "delivered");
  await until("the schedule", async () => (await all(tasks.queue.schedules())).length === 1);
});

test("a hung job that uses up its attempts is logged", async (t) => {
  const broker = await Broker.start(t);
  const logger = new Lines();
  const tasks = define(t, { client: broker.client(), logger });
  let release: (() => void) | undefined;
  await tasks.task("hung", () => new Promise<void>((resolve) => (release = resolve)), { attempts: 2 }).enqueue();
  await work(tasks);
  await until("the start", () => release !== undefined);
  await broker.run("set_subscriber", "jobs", "tasks", "--max-run-time", "5s");
  await until("the error", () => logger.with("task hung failed on its last attempt").length > 0);
  release?.();
});

test("a worker that waits for the broker can be stopped", async (t) => {
  const broker = await Broker.start(t);
  await broker.program.kill();
  const logger = new Lines();
  const tasks = define(t, { client: broker.client(), logger });
  const stop = new AbortController();
  const stopped = tasks.run({ signal: stop.signal });
  await until("the log", () => logger.with("is waiting for the broker").length > 0);
  assert.equal(tasks.state, "CONNECTING");
  stop.abort();
  await stopped;
});

test("a schedule returns in a queue that was created again", async (t) => {
  const broker = await Broker.start(t);
  const client = broker.client();
  const tasks = define(t, { client });
  tasks.task("nightly", () => undefined, { cron: "0 3 * * *" });
  const declared = () => until("the schedule", async () => (await all(tasks.queue.schedules())).length === 1);
  await work(tasks);
  await declared();
  await broker.run("disable", "jobs");
  await broker.run("drop", "jobs", "--yes");
  await client.ensureQueue("jobs");
  await declared();
});

test("a recording validates like a broker's client, and follows names", async () => {
  const tasks = new Tasks("jobs");
  const mail = tasks.task("mail", (args: { to: string; at?: unknown }, { message }) => `${args.to} ${message.attempt}`);
  assert.throws(() => tasks.task("mail", () => undefined), /two tasks/);
  assert.throws(() => tasks.task("zone", () => undefined, { timeZone: "UTC" }), TypeError);
  assert.throws(() => tasks.declare("mail"), /two tasks/);
  for (const policy of [{ attempts: 0 }, { timeoutMs: 0 }, { expiresMs: NaN }, { missed: "never" as never }]) {
    assert.throws(() => tasks.task("invalid", () => undefined, policy), new RegExp(Object.keys(policy)[0]));
  }
  // @ts-expect-error A schedule has no arguments to give.
  tasks.task("needs-arguments", (args: { to: string }) => args.to, { everyMs: HOUR_MS });
  assert.equal(await tasks.task("no-arguments", (_args, { message }) => message.topic, { everyMs: HOUR_MS }).call(), "no-arguments");
  assert.equal(await mail.call({ to: "a" }), "a 1");

  const recording = tasks.record();
  const named = { name: "n", delayMs: 1 };
  await mail.enqueue({ to: "a", at: new Date(0) }, named);
  assert.equal((await mail.enqueue({ to: "b" }, named)).replaced, true);
  assert.deepEqual([await tasks.cancel({ name: "n" }), await tasks.cancel({ name: "n" })], [true, false]);
  await assert.rejects(mail.enqueue({ to: "c" }, { everyMs: HOUR_MS }), TypeError);
  await assert.rejects(mail.enqueue({ to: "c", at: new Map() }), TypeError);
  // @ts-expect-error The argument has the handler's type.
  await assert.rejects(mail.enqueue("c"), TypeError);
  assert.deepEqual(recording.enqueued, [
    { task: "mail", args: { to: "a", at: "1970-01-01T00:00:00.000Z" }, ...named },
    { task: "mail", args: { to: "b" }, ...named },
  ]);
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
