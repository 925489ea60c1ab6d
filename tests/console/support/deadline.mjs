import { test as nodeTest } from "node:test";
import { runInNewContext } from "node:vm";

/** A hang is reported within three minutes. */
const timeout = 1000 * Number(process.env.HQUEUE_TEST_DEADLINE ?? 170) * Number(process.env.HQUEUE_TEST_SCALE ?? 1);

/** A test with a deadline. Node's own is a timer, which cannot interrupt a loop, but the timeout of a script can. */
export function test(name, body) {
  nodeTest(name, { timeout }, (t) => runInNewContext("body(t)", { body, t }, { timeout }));
}
