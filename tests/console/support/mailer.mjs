// The queue `jobs` with the worker in mailer.py.
import assert from "node:assert/strict";
import { eventually } from "./wait.mjs";
import { startWorker } from "./worker.mjs";

export const SUBSCRIBER = "/queues/jobs/subscribers/tasks";

export const enqueue = (broker, topic, jobs, fields) => broker.publish("jobs", Array(jobs).fill("{}"), { topic, ...fields });

/** Starts a worker whose task `newsletter` is paused. */
export async function startMailer(t, broker) {
  await broker.createQueue("jobs", 2);
  const worker = await startWorker(t, broker, "mailer.py");
  await eventually(async () => assert.equal((await broker.get(SUBSCRIBER)).workers.length, 1));
  await broker.post(`${SUBSCRIBER}/pause-topics`, { topics: ["newsletter"] });
  return worker;
}

export const reaches = (broker, id, state) =>
  eventually(async () => assert.equal((await broker.get(`/queues/jobs/jobs/${id}`)).state, state));

/** Returns the id of a job in each state. A job's key is `for-` and its state. */
export async function enqueueInEachState(broker) {
  const customer = '{"customer": "acme"}';
  const jobs = {
    scheduled: ["welcome", "{}", { delay: "1h" }],
    queued: ["newsletter", "{}"],
    running: ["export", "{}"],
    retrying: ["refund", customer],
    succeeded: ["welcome", "{}"],
    dead: ["invoice", customer],
    skipped: ["newsletter", "{}"],
  };
  const ids = {};
  for (const [state, [topic, value, fields]] of Object.entries(jobs)) {
    [ids[state]] = (await broker.publish("jobs", [value], { topic, key: `for-${state}`, ...fields })).job_ids;
    if (state === "skipped") await broker.post(`/queues/jobs/jobs/${ids[state]}/cancel`);
    await reaches(broker, ids[state], state);
  }
  // The figures of the tasks follow a moment later.
  await eventually(async () => {
    const { tasks } = await broker.get(SUBSCRIBER);
    const figures = (name) => tasks.find(({ topic }) => topic === name);
    assert.deepEqual([figures("invoice").dead_letters, figures("refund").workload.waiting], [1, 1]);
  });
  return ids;
}
