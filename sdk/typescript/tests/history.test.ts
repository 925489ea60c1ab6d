// The limits and the encoding of a worker's list of results.

import assert from "node:assert/strict";
import { test } from "node:test";
import * as F from "../src/fields";
import { decode } from "../src/wire/reader";
import { encodeFinished, History, type Outcome, outcomesOf } from "../src/worker/history";
import { FAILED, type Result } from "../src/worker/push";

/** A number would round it. */
const EPOCH = -(2n ** 62n) - 1n;

function outcomes(ids: string[], result: Omit<Result, "id">): Outcome[] {
  const push = { id: 1, partition: 0, attempt: 1, epoch: EPOCH, ordering: "none", ids, keys: [], encoded: new Uint8Array() };
  const [timestamps, sequences] = [0, 1].map((part) => ids.map((id) => Number(id.split(":")[part])));
  return outcomesOf({ ...push, timestamps, sequences }, 0, { id: 1, ...result });
}

test("consecutive ids share a run, the epoch is exact, and a result is listed once", () => {
  const consumed = outcomes(["1:0", "1:1", "1:3", "2:4"], { consumed: 4 });
  const group = decode(encodeFinished([...consumed, ...consumed])[0]);
  const runs = ["000000000000000100000002", "000000000000000100030001", "000000000000000200040001"];
  assert.equal(group.bytes(F.FINISHED_JOBS_RUNS)?.toString("hex"), runs.join(""));
  assert.equal(group.bigint(F.FINISHED_JOBS_EPOCH), EPOCH);
});

test("the oldest results are dropped to stay within 100,000 ids and 768 KiB", () => {
  for (const [result, capacity] of [
    [{ consumed: 1 }, 100_000],
    [{ consumed: 0, failure: { kind: FAILED, reason: "€".repeat(300) } }, 4000],
  ] as const) {
    const history = new History(1);
    for (let timestamp = 0; timestamp <= capacity; timestamp += 1) history.add(outcomes([`${timestamp}:0`], result), 0);
    const kept = history.list(0);
    assert.deepEqual([kept.length, kept[0].runs], [capacity, [1, 0, 1]]);

    const encoded = encodeFinished(kept);
    assert.equal(Math.ceil(Buffer.concat(encoded).length / 1024), 768);
    const newest = decode(encoded[encoded.length - 1]);
    assert.equal(newest.bytes(F.FINISHED_JOBS_RUNS)?.readBigInt64BE(), BigInt(capacity));
    assert.equal(newest.text(F.FINISHED_JOBS_REASON), result.consumed ? undefined : `${"€".repeat(42)}…${"€".repeat(42)}`);
  }
});
