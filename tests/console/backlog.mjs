import assert from "node:assert/strict";
import { consoleTest } from "./support/browser.mjs";
import { eventually } from "./support/wait.mjs";
import { startWorker } from "./support/worker.mjs";

const SUBSCRIBER = "/queues/jobs/subscribers/tasks";

const enqueue = (broker, topic, jobs, fields) => broker.publish("jobs", Array(jobs).fill("{}"), { topic, ...fields });

/** Starts a worker whose task `newsletter` is paused. */
async function startMailer(t, broker) {
  await broker.createQueue("jobs", 2);
  const worker = await startWorker(t, broker, "mailer.py");
  await eventually(async () => assert.equal((await broker.get(SUBSCRIBER)).workers.length, 1));
  await broker.post(`${SUBSCRIBER}/pause-topics`, { topics: ["newsletter"] });
  return worker;
}

consoleTest("each task has its ready, running, waiting and skipped jobs", async ({ t, broker, ui }) => {
  const worker = await startMailer(t, broker);
  await ui.open(SUBSCRIBER);
  await enqueue(broker, "export", 1, { key: "acme" });
  await ui.seesTask("export", { Running: "1" });
  await enqueue(broker, "export", 4, { key: "acme" });
  await enqueue(broker, "login_code", 3, { key: "acme" });
  const expiry = Date.now() + 2000;
  await enqueue(broker, "sync", 2);
  await ui.seesTask("export", { Ready: "4", Running: "1", Waiting: "0", Skipped: "0" });
  await ui.seesTask("sync", { Ready: "0", Running: "0", Waiting: "2", Skipped: "0" });
  await ui.click("Details", ui.task("export"));
  await ui.sees("The oldest ready job has been due for");

  await eventually(() => assert.ok(Date.now() > expiry));
  worker.proceed();
  await ui.seesTask("login_code", { Ready: "0", Finished: "0", Skipped: "3" });
  await ui.seesTask("export", { Ready: "0", Running: "0", Finished: "5" });
});

consoleTest("a task's backlog is counted, and set aside once that is confirmed", async ({ t, broker, ui }) => {
  await startMailer(t, broker);
  for (const partition of [0, 1]) await enqueue(broker, "newsletter", 1000, { partition });
  await enqueue(broker, "newsletter", 3, { delay: "1h" });
  await enqueue(broker, "sync", 2);
  await ui.open(SUBSCRIBER);

  await ui.click("Details", ui.task("newsletter"));
  await ui.click("Set aside");
  await ui.sees("Set aside 2,000 jobs of newsletter?", ui.dialog);
  await ui.sees("leaves out 3 delayed jobs", ui.dialog);
  await ui.submit("Cancel");
  assert.equal((await broker.get(SUBSCRIBER)).dead_letters, 0);

  await ui.click("Set aside");
  await ui.submit("Set aside");
  await ui.sees("Set aside 2,000 jobs of newsletter.");
  await ui.seesTask("newsletter", { Ready: "0", Waiting: "0", "Dead letters": "2,000" });
  await ui.seesTask("sync", { Waiting: "2", "Dead letters": "0" });
  assert.equal((await broker.post("/queues/jobs/cancel-delayed?dry_run=true", { topic: "newsletter" })).messages, 3);
});

consoleTest("jobs are listed by task and key, and a key's are removed with its delayed ones", async ({ broker, page, ui }) => {
  const key = "a&b \\ co";
  await broker.createQueue("jobs", 2);
  await broker.subscribe("jobs", "tasks", { options: { ordering: "key" } });
  await enqueue(broker, "newsletter", 120, { key: "other" });
  await enqueue(broker, "newsletter", 2, { key });
  await enqueue(broker, "export", 1, { key });
  for (const owner of [key, "other"]) await enqueue(broker, "export", 1, { key: owner, delay: "1h" });
  const search = async (fields) => {
    await ui.fill(fields, page);
    await ui.click("Search");
  };

  await ui.open(`${SUBSCRIBER}/jobs`);
  await ui.sees("listed only in a search");
  assert.equal(await ui.button("Set aside").count(), 0);
  await search({ Task: "newsletter" });
  await ui.sees("122 unfinished jobs of newsletter");
  await ui.sees("Only the oldest 100");
  await search({ Key: key });
  await ui.seesNames(["newsletter", "newsletter"]);
  await search({ Task: "" });
  await ui.seesNames(["newsletter", "newsletter", "export"]);

  await ui.click("Set aside");
  await ui.submit("Set aside", { "Delayed jobs": "cancel" });
  await ui.sees(`Set aside 3 jobs with the key ${key}. Cancelled 1 delayed job.`);
  await ui.seesStat("Dead letters", "3");
  await ui.seesStat("Lag", "120");
  assert.equal((await broker.post("/queues/jobs/cancel-delayed?dry_run=true", { topic: "export" })).messages, 1);

  await ui.click("Set aside");
  await ui.sees("Set aside 0 jobs", ui.dialog);
  assert.ok(await ui.button("Set aside", ui.dialog).isDisabled());
});

consoleTest("setting a million jobs aside shows its progress, and is requested once", async ({ broker, page, ui }) => {
  await broker.createQueue("jobs");
  await broker.subscribe("jobs", "tasks", { options: { ordering: "key" } });
  // A real broker cannot be held halfway, so the test supplies its figures.
  const total = 1_000_000;
  const status = await broker.get(SUBSCRIBER);
  let stored = 0;
  let skips = 0;
  await page.route(`**/api/v1${SUBSCRIBER}`, (route) =>
    route.fulfill({ json: { ...status, dead_letters: 7 + stored, lag_messages: 50 + total - stored } }),
  );
  await page.route(/skip-jobs/, (route) => {
    if (!route.request().url().includes("dry_run")) skips += 1;
    return route.fulfill({ json: { messages: total, remaining: total } });
  });

  await ui.open(`${SUBSCRIBER}/jobs?topic=newsletter`);
  await ui.click("Set aside");
  await ui.click("Set aside", ui.dialog);
  await ui.sees(/^0 of 1,000,000/, ui.dialog);
  stored = 400_000;
  await ui.sees("400,000 of 1,000,000", ui.dialog);
  assert.equal(await ui.dialog.getByRole("progressbar").evaluate((bar) => bar.position), 0.4);
  stored = total;
  await ui.sees("Set aside 1,000,000 jobs of newsletter.");
  assert.equal(skips, 1);
});
