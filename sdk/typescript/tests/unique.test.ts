// What the conformance suite cannot test of unique jobs.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { type JobOptions, Tasks } from "hqueue-sdk";
import { atEnd, Broker } from "./support";

const UNIQUE = { unique: true };

/** Returns the job as an outbox would get it. */
async function stored(args: object, options: JobOptions = UNIQUE): Promise<{ value: string; key: string; hash: string | undefined }> {
  let parameters: string[] = [];
  const transaction = { query: async (_text: string, values: unknown[]) => (parameters = values as string[]) };
  await new Tasks("jobs").declare<object>("index").enqueue(args, { ...options, transaction });
  const [, , value, key, headers] = parameters;
  return { value, key, hash: JSON.parse(headers)["hq-unique"] };
}

test("the hash matches the protocol's examples, and the value keeps its order", async () => {
  const hash = "8a91fda093bd2604134ea6b0f056d4f3";
  assert.deepEqual(await stored({ script: "é" }), { value: '{"script":"é"}', key: `hq-unique-${hash}`, hash });
  const value = '{"b":[{"y":1,"x":2}],"a":null}';
  const job = await stored(JSON.parse(value), { ...UNIQUE, key: "doc-7", headers: { tenant: "acme", traceparent: "1" } });
  assert.deepEqual(job, { value, key: "doc-7", hash: "5cc50cca4573bc4654bcd6d95f5b7d5c" });
});

test("names that JavaScript treats specially are sorted like any other", async () => {
  const sorted = '{"-":0,"10":1,"9":2,"__proto__":3,"a":4}';
  const parts = ["index", "", sorted].map((part) => `\0\0\0${String.fromCharCode(part.length)}${part}`);
  const { hash } = await stored(JSON.parse(sorted));
  assert.equal(hash, createHash("sha256").update(parts.join("")).digest("hex").slice(0, 32));
});

test("the headers of another job change no hash, and make no job unique", async () => {
  const headers = { "hq-unique": "0", "hq-key": "k", "hq-delayed": "1", "typescript-dates": "[]", "X-B3-TraceId": "2" };
  assert.deepEqual(await stored({}, { ...UNIQUE, headers }), await stored({}));
  assert.equal((await stored({}, { headers })).hash, undefined);
});

test("jobs with dates are equal in any order, and differ from those with strings", async (t) => {
  const tasks = new Tasks("jobs", { client: (await Broker.start(t)).client() });
  const report = tasks.task<object>("report", () => undefined, UNIQUE);
  const [from, to] = [new Date(0), new Date(1)];
  const argumentLists = [{ from, to }, { to, from }, { from, to: to.toISOString() }];
  const ids = await tasks.enqueueManyWithIds(argumentLists.map((args) => report.job(args)));
  const worker = tasks.run();
  atEnd(t, () => Promise.allSettled([tasks.close(), worker]));
  const states = await Promise.all(ids.map(async (id) => (await tasks.wait(id)).state));
  assert.deepEqual(states, ["succeeded", "skipped", "succeeded"]);
});

test("a recording has every enqueue, with its task's default", async () => {
  const tasks = new Tasks("jobs");
  const index = tasks.declare("index", UNIQUE);
  const { enqueued } = tasks.record();
  const own = { key: "k", headers: { tenant: "acme" } };
  await index.enqueue();
  await tasks.enqueueMany([{ unique: undefined }, own, { unique: false, name: "n" }].map((options) => index.job(undefined, options)));
  const expected = [UNIQUE, UNIQUE, { ...own, ...UNIQUE }, { unique: false, name: "n" }];
  assert.deepEqual(enqueued, expected.map((options) => ({ task: "index", args: {}, ...options })));
});

test("a name, a schedule and a value that is no boolean are refused", async () => {
  const tasks = new Tasks("jobs");
  const index = tasks.declare("index", UNIQUE);
  tasks.record();
  for (const options of [{ name: "n" }, { everyMs: 1000 }]) {
    await assert.rejects(index.enqueue(undefined, options), /^TypeError: a unique job cannot have a name .* unique: false/);
  }
  assert.throws(() => tasks.task("nightly", () => undefined, { ...UNIQUE, cron: "@daily" }), /^TypeError: .*cannot be unique/);
  await assert.rejects(index.enqueue(undefined, { unique: "doc-7" as never }), /^TypeError: unique must be true or false/);
  assert.throws(() => tasks.declare("other", { unique: "doc-7" as never }), /^TypeError: unique must be true or false/);
});
