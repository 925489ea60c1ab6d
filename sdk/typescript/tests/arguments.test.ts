// A handler gets the arguments that were enqueued, or the job fails clearly.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Tasks } from "hqueue-sdk";
import { decodeArguments, sortProperties } from "../src/tasks/arguments";

test("values that JSON would change are refused", async () => {
  const echo = new Tasks("jobs").task("echo", ({ value }: { value: unknown }) => value);
  const objects = [new Date(NaN), new Set(), new Error("x"), /x/, Uint8Array.of(1), [undefined], [() => 1]];
  const tagged = [new URLSearchParams("a=1"), new Blob(["x"]), [1].values(), Object.assign(new Error("x"), { code: 1 }), Object(NaN)];
  const named = Object.assign(new Blob(["x"]), { name: "a" });
  for (const value of [NaN, -Infinity, 1n, Symbol(), ...objects, ...tagged, named]) {
    assert.throws(() => echo.job({ value }), /arguments of task echo/);
    await assert.rejects(echo.call({ value }), TypeError);
  }
  for (const value of [2 ** 60, "\ud800", 1e300, 0.1 + 0.2, "😀\ufffd\\ud800", '\\":9007199254740993', null, undefined, [{}]]) {
    assert.deepEqual(await echo.call({ value }), value);
  }
  assert.deepEqual(await echo.call({ value: { id: 1, save: () => 1 } }), { id: 1 });
});

test("dates arrive as dates, and strings as strings", async () => {
  const echo = new Tasks("jobs").task("echo", ({ value }: { value: unknown }) => value);
  const at = new Date(0);
  const shared = { at };
  const values = [at, new Date(8.64e15), [at.toJSON(), at, null], { a: shared, b: [[shared], { "": at }], at: at.toJSON() }];
  for (const value of values) assert.deepEqual(await echo.call({ value }), value);
  assert.deepEqual(await echo.call({ value: { toJSON: () => ({ inner: at }) } }), { inner: at });
});

test("the order of dates does not change an idempotent job", async () => {
  const tasks = new Tasks("jobs");
  const book = tasks.declare<{ from: Date; to: Date }>("book");
  const [from, to] = [new Date(0), new Date(1)];
  tasks.record();
  await book.enqueue({ from, to }, { idempotencyKey: "k" });
  assert.equal((await book.enqueue({ to, from }, { idempotencyKey: "k" })).duplicate, true);
});

test("a direct call passes through JSON and parse", async () => {
  const parse = (value: unknown): { at: unknown } => ({ at: [(value as { at: unknown }).at] });
  const remind = new Tasks("jobs").task("remind", ({ at }) => at, { parse });
  assert.deepEqual(await remind.call({ at: new Date(0) }), ["1970-01-01T00:00:00.000Z"]);
});

test("an object with a tag is accepted if JSON keeps its content", async () => {
  class Row {
    id = 1;
    get [Symbol.toStringTag]() {
      return "Row";
    }
  }
  const echo = new Tasks("jobs").task("echo", ({ value }: { value: unknown }) => value);
  const value = [{ id: 1, [Symbol.toStringTag]: "Row" }, { [Symbol.toStringTag]: "Empty" }, new Row(), Object("text"), Object(2)];
  assert.deepEqual(await echo.call({ value }), [{ id: 1 }, {}, { id: 1 }, "text", 2]);
});

test("a stored job is rejected only when it reads a value that parsing has changed", () => {
  for (const json of ["9007199254740993", "\n-1152921504606846976", "1.5E+999", '"\xff"', '{"\xff": 1}']) {
    const stored = Buffer.from(`{"a\\\\": ["\xef\xbf\xbd", ${json}, ${2 ** 60}]}`, "latin1");
    const [items] = Object.values(decodeArguments(stored));
    assert.deepEqual([items[0], items[2]], ["\ufffd", 2 ** 60]);
    assert.throws(() => items[1], { name: "Reject" });
    assert.throws(() => JSON.stringify(items), { name: "Reject" });
    items[1] = 0;
    assert.deepEqual(items, ["\ufffd", 0, 2 ** 60]);
  }
  assert.throws(() => decodeArguments(Buffer.from('{"\xff": 1}', "latin1")), { name: "Reject" });
});

test("the order of properties does not change an idempotent job", () => {
  assert.equal(sortProperties('{"b":[2,{"y":1,"x":null}],"a":1}'), '{"a":1,"b":[2,{"x":null,"y":1}]}');
});
