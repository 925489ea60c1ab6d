// A handler gets the arguments that were enqueued, or the job fails clearly.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Tasks } from "hqueue-sdk";
import { decodeArguments, sortProperties } from "../src/tasks/arguments";

test("values that JSON would change are refused", async () => {
  const echo = new Tasks("jobs").task("echo", ({ value }: { value: unknown }) => value);
  const objects = [new Date(NaN), new Set(), new Error("x"), /x/, Uint8Array.of(1), [undefined], [() => 1]];
  for (const value of [NaN, -Infinity, 1n, Symbol(), ...objects]) {
    assert.throws(() => echo.job({ value }), /arguments of task echo/);
    await assert.rejects(echo.call({ value }), TypeError);
  }
  for (const value of [2 ** 60, "\ud800", 1e300, 0.1 + 0.2, "😀\ufffd\\ud800", '\\":9007199254740993', null, undefined, [{}]]) {
    assert.deepEqual(await echo.call({ value }), value);
  }
  assert.deepEqual(await echo.call({ value: { id: 1, save: () => 1 } }), { id: 1 });
});

test("a direct call passes through JSON and parse", async () => {
  const parse = (value: unknown): { at: unknown } => ({ at: [(value as { at: unknown }).at] });
  const remind = new Tasks("jobs").task("remind", ({ at }) => at, { parse });
  assert.deepEqual(await remind.call({ at: new Date(0) }), ["1970-01-01T00:00:00.000Z"]);
});

test("a stored job is rejected if parsing would change it", () => {
  const decode = (json: string) => decodeArguments(Buffer.from(`{"a\\\\": ${json}}`, "latin1"));
  for (const json of ["9007199254740993", "[1,\n-1152921504606846976]", "1.5E+999", '"\xff"']) {
    assert.throws(() => decode(json), { name: "Reject" });
  }
  // Version 0.1.3 could enqueue this.
  assert.deepEqual(Object.values(decode(JSON.stringify(2 ** 60))), [2 ** 60]);
});

test("the order of properties does not change an idempotent job", () => {
  assert.equal(sortProperties('{"b":[2,{"y":1,"x":null}],"a":1}'), '{"a":1,"b":[2,{"x":null,"y":1}]}');
});
