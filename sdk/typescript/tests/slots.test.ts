// What the conformance suite does not test of a task's own slots.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { type TaskContext, Tasks } from "hqueue-sdk";
import { atEnd, Broker, Lines, until } from "./support";

test("slots are an integer from 1 to 10,000", async () => {
  const tasks = new Tasks("jobs");
  for (const slots of [0, 1.5, 10_001]) assert.throws(() => tasks.task("mail", () => "sent", { slots }), /RangeError: invalid slots/);
  assert.equal(await tasks.task("mail", () => "sent", { slots: 10_000 }).call(), "sent");
});

test("a task that is defined while the worker runs gets its own slots", async (t) => {
  const tasks = new Tasks("jobs", { client: (await Broker.start(t)).client(), logger: new Lines() });
  atEnd(t, () => tasks.close());
  const started: string[] = [];
  const hold = async (_: void, { message, stopping }: TaskContext) => {
    started.push(message.topic);
    await once(stopping, "abort");
  };
  await tasks.task("export", hold).enqueue();
  void tasks.run({ concurrency: 1 });
  await until("the export", () => started.length === 1);
  await tasks.task("reset", hold, { slots: 1 }).enqueue();
  await until("the reset", () => started.length === 2 && tasks.state === "ACTIVE");
  assert.deepEqual(started, ["export", "reset"]);
});

test("a hang in a task's own slots ends the worker after its other jobs", async (t) => {
  const tasks = new Tasks("jobs", { client: (await Broker.start(t)).client(), logger: new Lines() });
  let isOpen = false;
  const stuck = tasks.task("stuck", () => new Promise(() => undefined), { slots: 1, timeoutMs: 1000 });
  const open = tasks.task("open", () => (isOpen = true), { slots: 1 });
  const long = tasks.task("long", async () => {
    await stuck.enqueue();
    await until("the gate", () => isOpen);
  });
  await long.enqueue();
  const ended = assert.rejects(tasks.run({ stopOnHang: true }), { code: "HUNG" });
  await until("the hang", () => tasks.state === "REFUSED");
  await open.enqueue();
  await ended;
  assert.ok(isOpen);
});
