// The worker's state machine, with a scripted clock and no I/O. These are the cases that a real broker cannot produce on demand.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Lane } from "../src/worker/lane";
import { type EndAt, type Handlers, Machine } from "../src/worker/machine";
import { type BrokerFrame, BUSY, FAILED, type Push } from "../src/worker/push";
import { Starts } from "../src/worker/starts";

function push(id: number, sequences: number[], partition = 0): Push {
  const ids = sequences.map((sequence) => `1:${sequence}`);
  const timestamps = sequences.map(() => 1);
  return { id, partition, attempt: 1, ordering: "partition", ids, timestamps, sequences, keys: [], encoded: new Uint8Array() };
}

function setUp(concurrency: number, endAt: EndAt = "never") {
  const starts = new Starts();
  const actions: string[] = [];
  const handlers: Handlers = {
    offer(slot, { id }, from) {
      starts.open(slot, from);
      actions.push(`offer ${id} from ${from}`);
    },
    seal: (slot) => starts.seal(slot),
    abandon: (_slot, _push, id) => actions.push(`abandon ${id}`),
    refused: () => undefined,
  };
  const machine = new Machine(concurrency, handlers, endAt);
  const open = (time = 0) => {
    const lane = new Lane(1000, time);
    machine.opened(lane, machine.jobsToReport(time), time);
    return lane;
  };
  const receive = (lane: Lane, time: number, frame: Partial<BrokerFrame>) => {
    machine.received(lane, { pushes: [], cancelled: [], moved: [], ...frame }, time);
  };
  return { machine, starts, actions, open, receive };
}

test("an offer that a blocked event loop has not claimed goes back, and can no longer be claimed", () => {
  const { machine, starts, open, receive } = setUp(4);
  const lane = open();
  receive(lane, 0, { pushes: [push(1, [0])] });
  machine.tick(200);
  assert.deepEqual(lane.take(200), { finished: [], results: [{ id: 1, consumed: 0, kept: 0 }], running: [], slots: 0 });
  assert.equal(starts.claim(0, 0), false);
  machine.tick(1000);
  assert.equal(lane.take(1000), undefined);
  machine.finished(0, 0, undefined, 1100);
  assert.deepEqual(lane.take(1100), { finished: [], results: [], running: [], slots: 10_000 });
});

test("a slow push keeps only the message that was claimed last", () => {
  const { machine, starts, open, receive } = setUp(1);
  const lane = open();
  receive(lane, 0, { pushes: [push(1, [0, 1, 2])] });
  assert.ok(starts.claim(0, 0) && starts.claim(0, 1));
  machine.tick(200);
  assert.equal(starts.claim(0, 2), false);
  machine.finished(0, 2, undefined, 300);
  assert.deepEqual(lane.take(300)?.results, [
    { id: 1, consumed: 1, kept: 1 },
    { id: 1, consumed: 1 },
  ]);
});

test("a stream whose slots were lowered gets the next free slot, even if another is quicker", () => {
  const { machine, starts, actions, open, receive } = setUp(1);
  const near = open();
  const far = open();
  receive(near, 0, { pushes: [push(1, [0])] });
  starts.claim(0, 0);
  receive(far, 0, { pushes: [push(2, [0], 1)] });
  machine.tick(200);
  machine.finished(0, 1, undefined, 300);
  receive(near, 301, { pushes: [push(3, [1])] });
  receive(far, 350, { pushes: [push(4, [0], 1)] });
  assert.deepEqual(actions, ["offer 1 from 0", "offer 4 from 0"]);
});

test("a job that has moved is named everywhere, and withdrawn from the others when one broker cancels it", () => {
  const { starts, actions, open, receive } = setUp(1);
  const first = open();
  const second = open();
  receive(first, 0, { pushes: [push(1, [0, 1])] });
  starts.claim(0, 0);
  receive(first, 50, { moved: [1] });
  const job = { id: -1, partition: 0, ids: ["1:0"], attempt: 1, runningMs: 50, epoch: undefined, hasEnded: false };
  assert.deepEqual([first.take(50)?.running, second.take(50)?.running], [[job], [job]]);
  receive(second, 60, { cancelled: [-1] });
  assert.deepEqual([first.take(60)?.results, second.take(60)], [[{ id: -1, consumed: 0, kept: 0 }], undefined]);
  assert.equal(actions.at(-1), "abandon 1:0");
});

test("an abandoned job holds up its partition, and its success is acknowledged once without a second run", () => {
  const { machine, starts, actions, open, receive } = setUp(2);
  const lane = open();
  receive(lane, 0, { pushes: [push(1, [0])] });
  starts.claim(0, 0);
  receive(lane, 10, { cancelled: [1], pushes: [push(2, [0, 1])] });
  assert.equal(lane.take(10)?.results[0].failure?.kind, BUSY);
  machine.finished(0, 1, undefined, 20);
  receive(lane, 30, { pushes: [push(3, [0, 1])] });
  machine.finished(0, 2, undefined, 40);
  receive(lane, 50, { pushes: [push(4, [0, 1])] });
  assert.deepEqual(actions, ["offer 1 from 0", "abandon 1:0", "offer 3 from 1", "offer 4 from 0"]);
});

for (const [endAt, concurrency, answer] of [
  ["firstHang", 2, BUSY],
  ["lastSlot", 1, BUSY],
  ["lastSlot", 2, FAILED],
  ["never", 1, FAILED],
] as const) {
  test(`the retry of a hung job is answered before the next tick: ${endAt}, ${concurrency} slots`, () => {
    const { starts, open, receive } = setUp(concurrency, endAt);
    const lane = open();
    receive(lane, 0, { pushes: [push(1, [0])] });
    starts.claim(0, 0);
    receive(lane, 10, { cancelled: [1] });
    receive(lane, 1010, { pushes: [{ ...push(2, [0]), attempt: 2 }] });
    const failure = lane.take(1010)?.results[0].failure;
    assert.deepEqual([failure?.kind, failure?.retryAfterMs], [answer, answer === BUSY ? 1000 : undefined]);
  });
}

test("after a freeze, nothing starts until a frame arrives one interval later", () => {
  const { actions, open, receive } = setUp(1);
  const lane = open();
  receive(lane, 3500, { pushes: [push(1, [0])] });
  assert.deepEqual(lane.take(3500), { finished: [], results: [{ id: 1, consumed: 0, kept: 0 }], running: [], slots: 0 });
  receive(lane, 4400, {});
  assert.equal(lane.take(4400), undefined);
  receive(lane, 4500, {});
  assert.deepEqual([lane.take(4500)?.slots, actions], [10_000, []]);
});

/** Starts the first message of a push that has an epoch. */
function setUpJob(sequences: number[]) {
  const rig = setUp(1);
  const lane = rig.open();
  rig.receive(lane, 0, { pushes: [{ ...push(1, sequences), attempt: 2, epoch: 7n }] });
  rig.starts.claim(0, 0);
  return { ...rig, lane };
}

test("a partial result that is collected after its stream has ended stays in the named job", () => {
  const { machine, starts, lane } = setUpJob([0, 1, 2, 3]);
  starts.claim(0, 1);
  machine.progressed(0, 1, 5);
  starts.claim(0, 2);
  machine.lost(lane, false, 10);
  machine.progressed(0, 2, 10);
  assert.deepEqual(machine.jobsToReport(10), {
    finished: [{ partition: 0, epoch: 7n, runs: [1, 0, 1], weight: 1 }],
    running: [{ id: -1, partition: 0, ids: ["1:1", "1:2"], attempt: 1, runningMs: 10, epoch: 7n, hasEnded: false }],
  });
});

test("a result is kept for 15 s on a stream, and then for 10 minutes with an open stream", () => {
  for (const [lostAt, waitMs, isKept] of [
    [14_999, 599_999, true],
    [14_999, 600_000, false],
    [15_000, 0, false],
  ] as const) {
    const { machine, lane } = setUpJob([0]);
    machine.finished(0, 1, undefined, 0);
    machine.lost(lane, false, lostAt);
    const openedAt = 3_600_000;
    machine.opened(new Lane(1000, openedAt), machine.jobsToReport(openedAt), openedAt);
    assert.equal(machine.hasJobsToReport(openedAt + waitMs), isKept);
  }
});

test("a result outlasts its name while no stream is open, and is unreported until a broker has had it for 15 s", () => {
  const { machine, lane } = setUpJob([0]);
  machine.lost(lane, false, 0);
  machine.finished(0, 1, undefined, 0);
  const registered = machine.jobsToReport(600_000);
  assert.deepEqual(registered, { running: [], finished: [{ partition: 0, epoch: 7n, runs: [1, 0, 1], weight: 1 }] });
  assert.deepEqual(machine.unreported(600_000), ["0-1-0"]);
  const next = new Lane(1000, 600_000);
  machine.opened(next, registered, 600_000);
  machine.lost(next, false, 615_000);
  assert.deepEqual(machine.unreported(615_000), []);
});

test("a stream gets the results that became unconfirmed during its attach", () => {
  const { machine, lane } = setUpJob([0]);
  machine.finished(0, 1, undefined, 0);
  const registered = machine.jobsToReport(0);
  machine.lost(lane, false, 0);
  const next = new Lane(1000, 0);
  machine.opened(next, registered, 0);
  assert.deepEqual(next.take(0)?.finished, [[{ partition: 0, epoch: 7n, runs: [1, 0, 1], weight: 1 }]]);
});

test("a drain owes its results for 5 s, unless they were sent and the broker has completed the detach", () => {
  for (const isSent of [false, true]) {
    for (const isOrderly of [false, true]) {
      const { machine, lane } = setUpJob([0]);
      machine.drain(0);
      lane.take(0);
      machine.finished(0, 1, undefined, 0);
      if (isSent) lane.take(0);
      machine.lost(lane, isOrderly, 0);
      assert.deepEqual([machine.owesResults(4999), machine.owesResults(5000)], [!(isSent && isOrderly), false]);
    }
  }
});

test("among many running pushes, a new one conflicts only with its key or another ordering", () => {
  const { machine, open, receive } = setUp(1000);
  const lane = open();
  const isAdmitted = (id: number, key: string, ordering = "key") => {
    receive(lane, 0, { pushes: [{ ...push(id, [id]), ordering, keys: [key] }] });
    return lane.unanswered.has(id);
  };
  for (let id = 0; id < 300; id++) assert.ok(isAdmitted(id, `key${id}`));
  assert.deepEqual([isAdmitted(300, "key0"), isAdmitted(301, "key299"), isAdmitted(302, "new", "none")], [false, false, false]);
  machine.finished(299, 1, undefined, 0);
  assert.ok(isAdmitted(303, "key299"));
});
