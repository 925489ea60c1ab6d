import assert from "node:assert/strict";
import { consoleTest } from "./support/browser.mjs";
import { enqueue, enqueueInEachState, reaches, startMailer, SUBSCRIBER } from "./support/mailer.mjs";
import { eventually } from "./support/wait.mjs";

const TABS = ["Tasks", "Jobs", "Schedules", "Workers", "Advanced"];

const chooseState = (page, name) => page.getByRole("navigation", { name: "States" }).getByRole("link", { name }).click();
const listedIds = (page) => page.locator(".job-link").allTextContents();
const seesIds = (page, ids) => eventually(async () => assert.deepEqual(await listedIds(page), ids));

consoleTest("each state lists its jobs, with the actions that apply", async ({ t, broker, page, ui }) => {
  await startMailer(t, broker);
  const ids = await enqueueInEachState(broker);
  await ui.open("/queues/jobs");
  await ui.seesTabs(TABS);
  await ui.follow(/^Jobs$/);
  await seesIds(page, [ids.dead]);
  for (const [state, text, actions] of [
    ["scheduled", /^welcome.*due in (1h|59m)/, ["Retry", "Cancel"]],
    ["queued", /^newsletter.*paused.*(now|ago)0/, ["Cancel"]],
    ["running", /^export.*started (now|\d)/, ["Cancel"]],
    ["retrying", /^refund.*"acme".*no card for acme.*due in \d+[hm]/, ["Retry", "Cancel"]],
    ["succeeded", /^welcome.*ended (now|\d)/, []],
    ["dead", /^invoice.*"acme".*no card for acme/, ["Retry"]],
    ["skipped", /^newsletter.*cancelled/, []],
  ]) {
    await chooseState(page, state);
    await seesIds(page, [ids[state]]);
    await ui.seesJobStates([state]);
    const row = ui.row(`for-${state}`).filter({ hasText: text });
    await row.waitFor();
    assert.deepEqual(await row.getByRole("button").allTextContents(), actions);
  }

  for (const tab of TABS.slice(0, -1)) {
    await ui.follow(new RegExp(`^${tab}`));
    await page.locator("main > .stack :is(table, .empty strong)").waitFor();
    const words = await page.locator("main > :is(.page-header, .stats, .tabs, .stack)").allInnerTexts();
    assert.doesNotMatch(words.join(), /message|topic|subscriber|letter\b(?<!newsletter)|redrive|partition|deliver|consum|lag\b/i);
  }
});

consoleTest("a job is retried or cancelled in its row", async ({ t, broker, page, ui }) => {
  const worker = await startMailer(t, broker);
  const ids = await enqueueInEachState(broker);
  const [reminder] = (await enqueue(broker, "welcome", 1, { delay: "2h" })).job_ids;
  await ui.open(`${SUBSCRIBER}/jobs`);
  for (const state of ["scheduled", "queued", "running"]) {
    await chooseState(page, state);
    await ui.click("Cancel", ui.row(ids[state]));
    await ui.submit("Cancel job");
    await ui.sees(`Cancelled job ${ids[state]}.`);
    await reaches(broker, ids[state], "skipped");
  }

  await worker.proceed();
  await chooseState(page, "scheduled");
  await ui.click("Retry", ui.row(reminder));
  await ui.sees("runs now, instead of when it is due", ui.dialog);
  await ui.submit("Retry job");
  await reaches(broker, reminder, "succeeded");
  for (const state of ["retrying", "dead"]) {
    await chooseState(page, state);
    await ui.click("Retry", ui.row(ids[state]));
    await reaches(broker, ids[state], "succeeded");
    await ui.sees(`No ${state} jobs`);
  }
});

consoleTest("selected jobs are cancelled, and one that has finished meanwhile is reported", async ({ t, broker, page, ui }) => {
  const worker = await startMailer(t, broker);
  const [running, ...queued] = (await enqueue(broker, "export", 2, { key: "acme" })).job_ids;
  await reaches(broker, running, "running");
  const [kept, ...paused] = (await enqueue(broker, "newsletter", 3, { key: "news" })).job_ids;
  await ui.open(`${SUBSCRIBER}/jobs?state=queued`);
  for (const id of [...queued, ...paused]) await ui.select(`Select ${id}`);
  await ui.click("Cancel 3 selected");
  await worker.proceed();
  await reaches(broker, queued[0], "succeeded");
  await ui.attempt("Cancel jobs", {}, "Cancelled 2 of 3 jobs.");
  await ui.sees(`Job ${queued[0]} was not cancelled, because its state is succeeded.`, ui.dialog);
  await ui.submit("Close");
  await seesIds(page, [kept]);
});

consoleTest("all dead jobs are retried, whatever their task", async ({ t, broker, ui }) => {
  const worker = await startMailer(t, broker);
  const { dead, retrying } = await enqueueInEachState(broker);
  await enqueue(broker, "reject", 1);
  await ui.open(`${SUBSCRIBER}/jobs?state=dead`);
  await ui.seesStat("Dead", "2");
  await worker.proceed();
  await ui.click("Retry all");
  await ui.sees("Retry 2 jobs of 2 tasks?", ui.dialog);
  await ui.submit("Retry jobs");
  await reaches(broker, dead, "succeeded");
  await reaches(broker, retrying, "retrying");
});

consoleTest("the filter is in the URL, and pages run from retrying to queued jobs", async ({ t, broker, page, ui }) => {
  await startMailer(t, broker);
  const key = "a&b \\ co#1";
  const deferred = (await enqueue(broker, "sync", 1, { key })).job_ids;
  await reaches(broker, deferred[0], "retrying");
  const behind = (await enqueue(broker, "welcome", 60, { key })).job_ids;
  const others = (await enqueue(broker, "newsletter", 2, { key: "other" })).job_ids;
  await ui.open(SUBSCRIBER);
  await page.getByRole("link", { name: "Queued or retrying: 63" }).click();
  await ui.fill({ Key: key }, page);
  await ui.click("Search");
  await eventually(() => assert.match(page.url(), /key=/));
  await page.reload();
  await seesIds(page, [...deferred, ...behind.slice(0, 49)]);
  await ui.click("Next");
  await seesIds(page, behind.slice(49));

  await ui.fill({ Task: "newsletter", Key: "" }, page);
  await ui.click("Search");
  await seesIds(page, others);
  await page.goBack();
  await eventually(async () => assert.equal(await page.getByLabel("Key", { exact: true }).inputValue(), key));
  assert.equal(await page.getByLabel("Task", { exact: true }).inputValue(), "");
  await ui.click("Cancel all");
  await ui.sees(`Cancel 61 jobs with the key ${key}?`, ui.dialog);
  await ui.submit("Cancel jobs");
  await ui.sees("No retrying or queued jobs match");
  await ui.seesStat("Queued or retrying", "2");
});

consoleTest("the keyboard alone filters, selects and cancels", async ({ t, broker, page, ui }) => {
  await startMailer(t, broker);
  const ids = await enqueueInEachState(broker);
  const press = async (target, key) => {
    await eventually(async () => {
      await page.keyboard.press("Tab");
      assert.ok(await target.evaluateAll((elements) => elements.includes(document.activeElement)));
    });
    await page.keyboard.press(key);
  };
  await ui.open(SUBSCRIBER);
  await press(page.getByRole("link", { name: "Jobs", exact: true }), "Enter");
  await press(page.getByRole("link", { name: "queued", exact: true }), "Enter");
  await press(page.getByLabel("Task", { exact: true }), "n");
  await page.keyboard.type("ewsletter\n");
  await ui.button("Cancel all").waitFor();
  await press(page.getByRole("checkbox", { name: `Select ${ids.queued}` }), "Space");
  await press(ui.button("Cancel 1 selected"), "Enter");
  await ui.dialog.waitFor();
  await page.keyboard.press("Escape");
  await ui.dialog.waitFor({ state: "detached" });
  await page.keyboard.press("Enter");
  await press(ui.button("Cancel job"), "Enter");
  await reaches(broker, ids.queued, "skipped");
});

consoleTest(
  "a button that the token may not use names the grant",
  async ({ t, broker, page, ui }) => {
    await startMailer(t, broker);
    const ids = await enqueueInEachState(broker);
    await broker.publish("jobs", ["{}"], { topic: "welcome", name: "daily", every: "1d" });
    const refuses = async (label, scope, grant) => {
      const button = ui.button(label, scope);
      assert.equal(await button.getAttribute("aria-disabled"), "true");
      await button.press("Enter");
      await ui.sees(`Your token needs the grant ${grant}.`, page.getByRole("status"));
      assert.equal(await ui.dialog.count(), 0);
      await ui.click("Dismiss");
    };
    const cancels = async (state) => {
      await chooseState(page, state);
      await ui.click("Cancel", ui.row(ids[state]));
      await ui.submit("Cancel job");
      await reaches(broker, ids[state], "skipped");
    };

    await ui.open(SUBSCRIBER);
    await ui.signIn(broker.tokens.viewer);
    await refuses("Pause all tasks", page, "operate:jobs");
    for (const label of ["Pause", "Retry all", "Cancel all"]) await refuses(label, ui.task("refund"), "operate:jobs");
    await ui.follow(/^Schedules/);
    await refuses("Cancel", ui.row("welcome"), "produce:jobs");
    await ui.follow("Advanced");
    await refuses("Seek", page, "consume:jobs:tasks");
    await refuses("Delete", page, "admin:jobs");
    await ui.follow(/^Jobs$/);
    await chooseState(page, "retrying");
    await refuses("Cancel", ui.row(ids.retrying), "consume:jobs:tasks");
    await ui.follow(ids.retrying);
    await ui.seesTitle(ids.retrying);
    await refuses("Retry", page, "operate:jobs");

    await ui.click("Sign out");
    await ui.open(`${SUBSCRIBER}/jobs?state=scheduled`);
    await ui.signIn(broker.tokens.worker);
    await refuses("Cancel", ui.row(ids.scheduled), "produce:jobs");
    await cancels("queued");
    await ui.click("Sign out");
    await ui.signIn(broker.tokens.application);
    await cancels("scheduled");
  },
  { principals: { viewer: "monitor:jobs", worker: "consume:jobs:tasks", application: ["monitor:jobs", "produce:jobs"] } },
);

consoleTest("each tab of a queue of tasks opens by its URL", async ({ t, broker, page, ui }) => {
  await startMailer(t, broker);
  const ids = await enqueueInEachState(broker);
  const [partition, time, sequence] = ids.dead.split("-");
  for (const [path, text] of [
    [`${SUBSCRIBER}/tasks?task=invoice`, "in charge_card"],
    [`${SUBSCRIBER}/jobs?task=refund`, ids.retrying],
    [`${SUBSCRIBER}/dead-letters?task=invoice`, "Value and error"],
    [`${SUBSCRIBER}/delivery`, "Routing"],
    [`${SUBSCRIBER}/workers`, "Slots in use"],
    [`${SUBSCRIBER}/attempts?task=invoice`, "Endpoint or error"],
    [`${SUBSCRIBER}/checkpoints`, "Browse from here"],
    [`${SUBSCRIBER}/options`, "concurrency-per-key"],
    ["/queues/jobs/subscribers", "Add subscriber"],
    ["/queues/jobs/messages", "Live tail"],
    ["/queues/jobs/partitions", "Newest message"],
    ["/queues/jobs/delayed", "for-scheduled"],
    ["/queues/jobs/schedules", "No schedules"],
    ["/queues/jobs/settings", "Truncate"],
    [`/queues/jobs/partitions/${partition}/messages/${time}:${sequence}`, `Job ${ids.dead}`],
  ]) {
    await ui.open(path);
    await ui.sees(text, page.getByRole("main"));
  }
});

consoleTest("jobs are listed before the first worker has started", async ({ broker, page, ui }) => {
  await broker.createQueue("jobs");
  const { job_ids } = await enqueue(broker, "welcome", 1, { key: "hq-any-1" });
  await eventually(async () => assert.equal((await broker.get("/queues/jobs/status")).problems[0].kind, "no_subscriber"));
  await ui.open("/queues/jobs");
  await ui.seesTabs(TABS);
  await ui.sees("No tasks yet");
  await ui.follow(/^Jobs$/);
  await seesIds(page, job_ids);
  await ui.follow(job_ids[0]);
  await ui.sees("no worker has ever started", page.getByRole("region", { name: "Summary" }));
});

consoleTest("a long error shows its cause in a row of a few lines", async ({ t, broker, page, ui }) => {
  await startMailer(t, broker);
  await broker.publish("jobs", [JSON.stringify({ customer: `${"column: value,\n".repeat(200)}the cause` })], {
    topic: "invoice",
  });
  for (const tab of ["tasks", "jobs?state=dead"]) {
    await ui.open(`${SUBSCRIBER}/${tab}`);
    await eventually(async () => {
      const error = page.locator(".job-error");
      assert.match(await error.textContent(), /^ValueError: no card.*….*the cause$/);
      assert.ok(await error.evaluate((text) => text.scrollHeight <= text.clientHeight && text.clientHeight < 150));
    });
  }
});

consoleTest(
  "Celery's queue opens on its waiting jobs, and a cancel takes the scheduled ones too",
  async ({ broker, page, ui }) => {
    await broker.createQueue("jobs");
    await broker.subscribe("jobs", "celery", { options: { ordering: "key" } });
    const { job_ids } = await enqueue(broker, "app.add", 2);
    const scheduled = await enqueue(broker, "app.add", 1, { delay: "1h" });
    await ui.open("/queues/jobs");
    await ui.seesTitle("jobs / celery");
    await ui.follow(/^Jobs$/);
    await seesIds(page, job_ids);
    await ui.open("/queues/jobs/subscribers/celery/jobs?state=scheduled&task=app.add");
    await seesIds(page, scheduled.job_ids);
    await ui.click("Cancel all");
    await ui.sees("Cancel 3 jobs of app.add?", ui.dialog);
    await ui.sees("and 1 scheduled for later.", ui.dialog);
  },
);
