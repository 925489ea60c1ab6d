// A program that uses every exported name of the TypeScript SDK at commit c9cccdb. Frozen: do not edit.
// HQUEUE_CONNECT names an empty broker.

import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { createRequire } from "node:module";
import type * as sdk from "hqueue-sdk";
import { Busy, Client, connect, HQueueError, Reject, Tasks } from "hqueue-sdk";

// Only a failing run waits this long.
const WAIT_MS = 60_000;
// These keep delayed puts and schedules from becoming due during the run.
const LATER_MS = 3_600_000;
const LEAP_DAY: sdk.ScheduleOptions = { cron: "0 3 29 2 *", timeZone: "Europe/Berlin" };

const CALL: sdk.CallOptions = { signal: new AbortController().signal, timeoutMs: WAIT_MS };
const EU: Record<string, sdk.Data> = { region: "eu" };
const FILTER: sdk.FilterOptions = { topics: ["paid"], topicPrefixes: ["pa"], match: EU, partitions: [0] };
const QUEUE: sdk.QueueOptions = { partitions: 1, ttlMs: 86_400_000 };
const WORKER: sdk.WorkerOptions = { concurrency: 1, options: { ordering: "key", "max-attempts": 5 }, drainTimeoutMs: WAIT_MS };
const LOGGER: sdk.Logger = { warn: console.warn, error: console.error };
/** This stops compiling if a state is added or removed. */
const IS_FINAL: Record<sdk.WorkerState, boolean> = { ACTIVE: false, CONNECTING: false, REFUSED: false, STOPPING: false, STOPPED: true };

type Mail = { to: string };

/** Checks only the type. */
function typed<T>(...values: T[]): T[] {
  return values;
}

async function all<T>(items: AsyncIterableIterator<T>): Promise<T[]> {
  const list = [];
  for await (const item of items) list.push(item);
  return list;
}

async function failures(): Promise<void> {
  const cause = new Error("cause");
  const error = new HQueueError("OFFLINE", "m", { reason: "NOT_OWNER", retryable: true, maybeStored: false, cause });
  assert.equal(error.code satisfies sdk.ErrorCode, "OFFLINE");
  assert.equal(error.reason satisfies sdk.ErrorReason | undefined, "NOT_OWNER");
  assert.deepEqual(typed<boolean>(error.retryable, error.maybeStored), [true, false]);
  assert.equal(new Busy("later", { retryAfterMs: 5, cause } satisfies sdk.BusyOptions).retryAfterMs, 5);
  assert.equal(new Reject("never", { cause }).cause, cause);
  assert.deepEqual([error.name, new Busy().name, new Reject().name], ["HQueueError", "Busy", "Reject"]);

  const client = new Client(process.env.HQUEUE_CONNECT);
  const missing = client.queue("missing");
  await assert.rejects(missing.put("t", ""), { code: "NOT_FOUND" });
  await client.close();
  await assert.rejects(missing.put("t", ""), { code: "CLOSED" });
}

async function putAndScan(queue: sdk.Queue): Promise<sdk.Receipt> {
  await queue.put("other", new Uint8Array(1), { partition: 0 });
  const put: sdk.PutOptions = { ...CALL, key: "k", headers: EU, idempotencyKey: "once" };
  const receipt = await queue.put("paid", "[1]", put);
  assert.ok((await queue.put("paid", "[1]", put)).duplicate);
  const start: sdk.Position = new Date(0);
  const scan: sdk.ScanOptions = { ...CALL, ...FILTER, start, stop: "latest", skipDamaged: false };
  const [message, ...others] = await all<sdk.Message>(queue.scan(scan));
  assert.equal(others.length, 0);
  assert.deepEqual(typed<string>(message.topic, message.text(), message.headers.region, message.id), ["paid", "[1]", "eu", receipt.id]);
  assert.deepEqual(typed<number>(message.partition, receipt.partition), [0, 0]);
  assert.equal(message.key satisfies string | undefined, "k");
  assert.equal(message.value.toString("utf8"), "[1]");
  assert.equal(message.headerBytes("region")?.toString("utf8"), "eu");
  assert.deepEqual(message.json(), [1]);
  return receipt;
}

async function subscribe(queue: sdk.Queue, receipt: sdk.Receipt): Promise<void> {
  const attempts: number[] = [];
  const events = new EventEmitter();
  const retried = once(events, "retried");
  const handler: sdk.Handler = async (message, { signal, stopping }: sdk.HandlerContext) => {
    attempts.push(message.attempt);
    if (attempts.length === 1) throw new Busy("later", { retryAfterMs: 1 });
    events.emit("retried");
    await once(stopping, "abort", { signal });
  };
  const options: sdk.SubscribeOptions = { ...WORKER, ...FILTER, start: "earliest" };
  const worker: sdk.Worker = await queue.subscribe("s", handler, options);
  await retried;

  const explanation: sdk.Explanation = await queue.explain(receipt, CALL);
  const standing: sdk.Standing = explanation.subscribers[0];
  assert.deepEqual([explanation.state, standing.subscriber, standing.state], ["stored", "s", "in_flight"]);
  assert.equal((await queue.explain({ partition: explanation.partition, id: explanation.id! })).id, receipt.id);
  const lag: sdk.Lag = await queue.lag("s", CALL);
  assert.ok(lag.messages > 0 && lag.ageMs >= 0);
  typed<boolean>(lag.exact);
  typed<string>(explanation.text, standing.text);
  typed<string | undefined>(standing.reason, standing.endpoint, standing.lastError);
  typed<number | undefined>(standing.attempts, standing.waitMs);

  await worker.close();
  await worker.closed;
  assert.deepEqual(attempts, [1, 1]);
  assert.deepEqual([IS_FINAL[worker.state], worker.lastError?.code, worker.disconnects], [true, undefined, 0]);
}

async function produce(queue: sdk.Queue): Promise<void> {
  const producer: sdk.Producer = queue.producer({ retryForMs: WAIT_MS, bufferBytes: 1 << 20 } satisfies sdk.ProducerOptions);
  const sent: sdk.Sent = await producer.send("sent", "b", { ...CALL, key: "k", headers: EU } satisfies sdk.MessageOptions);
  await producer.flush(CALL);
  assert.match((await sent.receipt).id!, /^\d+:\d+$/);
  await producer.close(CALL);
}

async function delay(queue: sdk.Queue): Promise<void> {
  const deliverAt = new Date(Date.now() + LATER_MS);
  const receipt = await queue.put("t", "", { deliverAt });
  assert.deepEqual(receipt.deliverAt, deliverAt);
  assert.deepEqual((await queue.explain({ handle: receipt.handle! })).deliverAt, deliverAt);
  assert.equal(await queue.cancel(receipt, CALL), true);
  assert.equal(await queue.cancel({ handle: receipt.handle! }), false);

  const named = { name: "n", key: "k" };
  await queue.put("t", "", { ...named, everyMs: LATER_MS });
  assert.ok((await queue.put("t", "", { ...named, delayMs: LATER_MS, ifPending: "keep" })).duplicate);
  assert.equal((await all(queue.schedules()))[0].everyMs, LATER_MS);
  assert.ok((await queue.put("t", "", { ...named, ...LEAP_DAY, ifPending: "replace" })).replaced);
  const [schedule] = await all<sdk.Schedule>(queue.schedules(CALL));
  assert.deepEqual([schedule.topic, schedule.name, schedule.key], ["t", "n", "k"]);
  assert.deepEqual({ cron: schedule.cron, timeZone: schedule.timeZone }, LEAP_DAY);
  assert.ok(schedule.deliverAt.getTime() > Date.now());
  assert.equal(await queue.cancel(named), true);
}

async function record(): Promise<void> {
  const tasks = new Tasks("recorded");
  const send: sdk.Task<Mail, string> = tasks.task("send", (mail: Mail) => mail.to);
  assert.equal(await send.call({ to: "ann" }, { signal: CALL.signal }), "ann");
  const recording: sdk.Recording = tasks.record();
  const options: sdk.EnqueueOptions = { name: "n", key: "k", delayMs: LATER_MS };
  await send.enqueue({ to: "ann" }, options);
  assert.equal(await tasks.cancel({ name: "n", key: "k" }, CALL), true);
  recording.stop();
  assert.deepEqual(recording.enqueued, [{ task: send.name, args: { to: "ann" }, ...options }]);
  assert.deepEqual(recording.cancelled, [{ name: "n", key: "k" }]);
}

async function runTasks(client: Client): Promise<void> {
  const seen: string[] = [];
  const stop = new AbortController();
  const around: sdk.TaskHook = (context: sdk.TaskContext, run) => {
    seen.push(context.message.topic);
    return run();
  };
  const handler: sdk.TaskHandler<Mail, void> = (mail, { message }) => {
    seen.push(mail.to, message.id);
    stop.abort();
  };
  const tasks = new Tasks("jobs", { ...QUEUE, client, timeoutMs: WAIT_MS, around, logger: LOGGER } satisfies sdk.TasksOptions);
  const options: sdk.TaskOptions<Mail> = { attempts: 3, parse: (value) => ({ to: (value as Mail).to.toUpperCase() }) };
  const send = tasks.task("send", handler, options);
  tasks.task("cron", () => undefined, LEAP_DAY);
  tasks.task("every", () => undefined, { everyMs: LATER_MS });
  const receipt = await send.enqueue({ to: "ann" });
  await tasks.run({ ...WORKER, signal: stop.signal });
  assert.deepEqual(seen, ["send", "ANN", receipt.id]);
  assert.deepEqual([tasks.queue.name, tasks.state], ["jobs", "STOPPED"]);
  await tasks.close();
}

assert.equal(createRequire(import.meta.url)("hqueue-sdk").Client, Client);
const tls: sdk.TlsOptions = { caFile: "ca.pem", certFile: "cert.pem", keyFile: "key.pem" };
typed<sdk.ClientOptions>({ tls, token: "token" }, { tls: true, tokenFile: "token" });

const client = await connect({
  url: process.env.HQUEUE_CONNECT,
  timeoutMs: WAIT_MS,
  connectTimeoutMs: WAIT_MS,
  logger: LOGGER,
  onError: (error: HQueueError) => console.error(error.code),
});
const queue = await client.ensureQueue("orders", { ...QUEUE, ...CALL });
await failures();
await subscribe(queue, await putAndScan(queue));
await produce(queue);
await delay(queue);
await record();
await runTasks(client);
await client.close(CALL);
