// The reason and the trace of a failure have its inner errors.

import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { Reject } from "../src/errors";
import { failureOf } from "../src/worker/failure";

const reasonOf = (thrown: unknown) => failureOf(thrown).reason;

test("a refused connection names each address", () => {
  const refusals = ["::1", "127.0.0.1"].map((host) => new Error(`connect ECONNREFUSED ${host}:5432`));
  const members = refusals.map((error) => `; caused by: ${String(error)}`).join("");
  const aggregate = new AggregateError(refusals);
  assert.equal(reasonOf(aggregate), `AggregateError${members}`);
  assert.match(failureOf(aggregate).trace ?? "", /Caused by: Error: connect ECONNREFUSED 127\.0\.0\.1/);
  assert.equal(reasonOf(new TypeError("fetch failed", { cause: aggregate })), `TypeError: fetch failed; caused by: AggregateError${members}`);
  assert.equal(reasonOf(runInNewContext("new AggregateError(['refused'])")), "AggregateError; caused by: refused");
});

test("a cause is left out if it is quoted, or has no message", () => {
  const cause = new RangeError("too far");
  assert.equal(reasonOf(new Reject("invalid", { cause })), "invalid; caused by: RangeError: too far");
  assert.equal(reasonOf(new Reject(undefined, { cause })), "; caused by: RangeError: too far");
  assert.equal(reasonOf(new Error("invalid: too far", { cause })), "Error: invalid: too far");
  assert.equal(reasonOf(new Error("denied", { cause: { token: "secret" } })), "Error: denied");
  assert.equal(reasonOf(new Error("denied", { cause: { token: "secret", message: "expired" } })), "Error: denied; caused by: expired");
  assert.equal(reasonOf(new Error("denied", { cause: null })), "Error: denied");
});

test("cycles, many members and throwing getters end", () => {
  const first = new Error("first");
  first.cause = new Error("second", { cause: first });
  assert.equal(reasonOf(first), "Error: first; caused by: Error: second");
  const many = new AggregateError(Array.from({ length: 5000 }, (_, number) => `<${number}>`));
  assert.equal(reasonOf(many).match(/caused by/g)?.length, 15);
  const hostile = new Proxy({}, { get: () => assert.fail("a getter throws") });
  assert.equal(reasonOf(new AggregateError([hostile, "refused"])), "AggregateError; caused by: refused");
});

test("a long reason keeps whole characters of both ends", () => {
  for (const padding of ["", "x", "xx", "xxx"]) {
    const reason = reasonOf(new Error(`${padding}${"\u{1f980}".repeat(2000)}${padding}`, { cause: "refused" }));
    assert.match(reason, /^Error: x*\u{1f980}+…\u{1f980}+x*; caused by: refused$/u);
    assert.ok(Buffer.byteLength(reason) <= 1024);
  }
});
