// What the listener of the task layer does with a job that no broker should send it.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Busy } from "../src/errors";
import { encodeMessage, ReceivedMessage } from "../src/message";
import { listener } from "../src/tasks/listener";
import { decode } from "../src/wire/reader";

test("a job of an unknown task goes back without costing an attempt", () => {
  const message = new ReceivedMessage(decode(encodeMessage("unknown", "not JSON", undefined)), 0, 1);
  const { signal } = new AbortController();
  assert.throws(() => listener(new Map(), undefined, false)(message, { signal, stopping: signal }), Busy);
});
