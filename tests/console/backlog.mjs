import assert from "node:assert/strict";
import { consoleTest } from "./support/browser.mjs";
import { enqueue, startMailer, SUBSCRIBER } from "./support/mailer.mjs";
import { eventually } from "./support/wait.mjs";

/** A subscriber that does not run tasks. */
const READER = "/queues/jobs/subscribers/reader";

consoleTest("each task has its figures, which open their jobs", async ({ t, broker, page, ui }) => {
  const worker = await startMailer(t, broker);
  await ui.open(SUBSCRIBER);
  await enqueue(broker, "export", 1, { key: "acme" });
  await ui.seesTask("export", { Running: "1" });
  await enqueue(broker, "export", 4, { key: "acme" });
  await enqueue(broker, "login_code", 3, { key: "acme" });
  const expiry = Date.now() + 2000;
  await enqueue(broker, "sync", 2);
  await ui.seesTask("export", { "Queued or retrying": "4", Running: "1", Skipped: "0" });
  await ui.seesTask("sync", { "Queued or retrying": "2", Running: "0", Skipped: "0" });
  await ui.click("Details", ui.task("export"));
  await ui.sees("Its oldest job has waited for a worker for");

  await eventually(() => assert.ok(Date.now() > expiry));
  await worker.proceed();
  await ui.seesTask("login_code", { "Queued or retrying": "0", Succeeded: "0", Skipped: "3" });
  await ui.seesTask("export", { "Queued or retrying": "0", Running: "0", Succeeded: "5" });
  for (const [task, figure, state, jobs] of [
    ["export", "Succeeded", "succeeded", 5],
    ["login_code", "Skipped", "skipped", 3],
    ["sync", "Queued or retrying", "retrying", 2],
  ]) {
    await ui
      .task(task)
      .getByRole("link", { name: `${figure}: ${jobs}` })
      .click();
    await ui.seesNames(Array(jobs).fill(task));
    await ui.seesJobStates(Array(jobs).fill(state));
    await page.goBack();
  }
});

consoleTest("a task's backlog is cancelled after a count, three clicks from the overview", async ({ t, broker, page, ui }) => {
  await startMailer(t, broker);
  for (const partition of [0, 1]) await enqueue(broker, "newsletter", 1000, { partition });
  for (let i = 0; i < 3; i++) await enqueue(broker, "newsletter", 1, { delay: "1h" });
  await enqueue(broker, "sync", 2);
  await ui.open("/");
  await page.getByRole("link", { name: "jobs", exact: true }).click();

  await ui.click("Cancel all", ui.task("newsletter"));
  await ui.sees("Cancel 2,003 jobs of newsletter?", ui.dialog);
  await ui.sees("2,000 queued, running or retrying, and 3 scheduled for later", ui.dialog);
  await ui.submit("Close");
  assert.equal((await broker.get(SUBSCRIBER)).lag_messages, 2002);

  await ui.click("Cancel all", ui.task("newsletter"));
  await ui.submit("Cancel jobs");
  await ui.sees("Cancelled 2,003 jobs of newsletter.");
  await ui.seesTask("newsletter", { "Queued or retrying": "0", Skipped: "2,000", Dead: "0" });
  await ui.seesTask("sync", { "Queued or retrying": "2" });
  await ui.seesStat("Scheduled", "0");
});

consoleTest("deleting the subscriber of tasks names the jobs that would run again", async ({ t, broker, ui }) => {
  await startMailer(t, broker);
  await broker.post(`${SUBSCRIBER}/unpause-topics`, { topics: ["newsletter"] });
  await enqueue(broker, "newsletter", 33);
  await ui.open(SUBSCRIBER);
  await ui.seesStat("Succeeded", "33");
  await ui.seesStat("Running", "0");
  await ui.follow("Advanced");
  await ui.click("Delete");
  await ui.sees(/33 finished jobs would run again/, ui.dialog);
  await ui.sees("hqueue cancel", ui.dialog);
  await ui.attempt("Delete", { "Type tasks to confirm": "tasks" }, "is not deleted");
  await ui.submit("Delete", { "If finished jobs would run again": "rerun" });
  await ui.sees("Deleted tasks.");
});

consoleTest("a retry and a redrive count the jobs that were set aside", async ({ t, broker, ui }) => {
  await startMailer(t, broker);
  await broker.subscribe("jobs", "reader", { options: { ordering: "key" } });
  await enqueue(broker, "newsletter", 4);
  for (const path of [SUBSCRIBER, READER]) {
    await broker.post(`${path}/skip-jobs`, { topic: "newsletter" });
    await eventually(async () => assert.equal((await broker.get(path)).dead_letters, 4));
  }
  const seesCount = () => ui.sees("This includes 4 that were set aside on purpose.", ui.dialog);
  await ui.open(SUBSCRIBER);
  await ui.click("Retry all");
  await seesCount();
  await ui.open(`${READER}/dead-letters`);
  await ui.click("Redrive all");
  await seesCount();
  await ui.open("/subscribers");
  await ui.select("Select all that match");
  await ui.click("Redrive 1 with dead letters");
  await seesCount();
});

consoleTest(
  "messages are listed by topic and key, and a key's are removed with its delayed ones",
  async ({ broker, page, ui }) => {
    const key = "a&b \\ co";
    await broker.createQueue("jobs", 2);
    await broker.subscribe("jobs", "reader", { options: { ordering: "key" } });
    await enqueue(broker, "newsletter", 120, { key: "other" });
    await enqueue(broker, "newsletter", 2, { key });
    await enqueue(broker, "export", 1, { key });
    for (const owner of [key, "other"]) await enqueue(broker, "export", 1, { key: owner, delay: "1h" });
    const search = async (fields) => {
      await ui.fill(fields, page);
      await ui.click("Search");
    };

    await ui.open(`${READER}/jobs`);
    await ui.sees("listed only in a search");
    assert.equal(await ui.button("Set aside").count(), 0);
    await search({ Topic: "newsletter" });
    await ui.sees("122 unfinished jobs of newsletter");
    await ui.sees("Only the oldest 100");
    await search({ Key: key });
    await ui.seesNames(["newsletter", "newsletter"]);
    await search({ Topic: "" });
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
  },
);

consoleTest("setting a million messages aside shows its progress, and is requested once", async ({ broker, page, ui }) => {
  await broker.createQueue("jobs");
  await broker.subscribe("jobs", "reader", { options: { ordering: "key" } });
  // A real broker cannot be held halfway, so the test supplies its figures.
  const total = 1_000_000;
  const status = await broker.get(READER);
  let stored = 0;
  let skips = 0;
  await page.route(`**/api/v1${READER}`, (route) =>
    route.fulfill({ json: { ...status, dead_letters: 7 + stored, lag_messages: 50 + total - stored } }),
  );
  await page.route(/skip-jobs/, (route) => {
    if (!route.request().url().includes("dry_run")) skips += 1;
    return route.fulfill({ json: { messages: total, remaining: total } });
  });

  await ui.open(`${READER}/jobs?topic=newsletter`);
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
