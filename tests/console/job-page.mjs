import assert from "node:assert/strict";
import { consoleTest } from "./support/browser.mjs";
import { enqueue, enqueueInEachState, startMailer, SUBSCRIBER } from "./support/mailer.mjs";
import { eventually } from "./support/wait.mjs";

const region = (page, name) => page.getByRole("region", { name, exact: true });

consoleTest("a job has one page in every state", async ({ t, broker, page, ui }) => {
  await startMailer(t, broker);
  const ids = await enqueueInEachState(broker);
  for (const [state, summary, actions] of [
    ["scheduled", /^Taskwelcome.*Due/, ["Retry", "Cancel"]],
    ["queued", /^Tasknewsletter.*Reasonpaused/, ["Cancel"]],
    ["running", /^Taskexport.*Started.*Worker/, ["Cancel"]],
    ["retrying", /^Taskrefund.*Due.*Attempts1/, ["Retry", "Cancel"]],
    ["succeeded", /^Taskwelcome.*Ended/, ["Send again"]],
    ["dead", /^Taskinvoice.*Ended.*Attempts1/, ["Retry"]],
    ["skipped", /^Tasknewsletter.*Reasoncancelled/, []],
  ]) {
    await ui.open("/queues/jobs");
    await ui.findJob(ids[state]);
    await ui.seesTitle(`Job ${ids[state]}`);
    await ui.seesState(state);
    await region(page, "Summary")
      .filter({ hasText: summary })
      .filter({ hasText: `for-${state}` })
      .waitFor();
    await region(page, "Arguments").locator("pre").waitFor();
    assert.deepEqual(await page.locator(".page-header button").allTextContents(), actions);
  }
  await ui.open("/queues/jobs/jobs/0-123-0");
  await ui.seesState("unknown");
  await ui.open("/queues/jobs/jobs/nonsense");
  await ui.sees(/job id/, page.getByRole("alert"));
});

consoleTest("a failure is explained and retried within four clicks of the overview", async ({ t, broker, page, ui }) => {
  const worker = await startMailer(t, broker);
  const { dead } = await enqueueInEachState(broker);
  // A broker forgets the traces of attempts, so the page has to find the one in the dead letter.
  await page.route(/\/explain$/, async (route) => {
    const response = await route.fetch();
    const body = JSON.stringify(await response.json(), (name, value) => (name === "trace" ? undefined : value));
    await route.fulfill({ response, body });
  });
  await ui.open("/");
  await page.getByRole("link", { name: "jobs", exact: true }).click();
  await region(page, "Tasks").getByRole("link", { name: "Dead: 1" }).click();
  await ui.follow(dead);
  await ui.sees(/in charge_card\n.*no card for acme/s, region(page, "Last error").locator("pre"));
  await page.unrouteAll({ behavior: "wait" });
  await worker.proceed();
  await ui.click("Retry");
  await ui.seesState("succeeded");
  await eventually(async () => assert.match(await region(page, "Attempts").textContent(), /no card for acme.*took/));
  assert.equal(await region(page, "Last error").count(), 0);
});

consoleTest(
  "a scheduled job keeps its page when it runs, and links to the job that it waits for",
  async ({ t, broker, page, ui }) => {
    await startMailer(t, broker);
    const { retrying } = await enqueueInEachState(broker);
    const [job] = (await enqueue(broker, "welcome", 1, { key: "for-retrying", delay: "1h" })).job_ids;
    await ui.open(`/queues/jobs/jobs/${job}`);
    await ui.click("Retry");
    await ui.submit("Retry job");
    await ui.seesState("queued");
    await ui.follow("Open the job that it waits for");
    await ui.seesTitle(retrying);
    await ui.click("Cancel");
    await ui.submit("Cancel job");
    await ui.seesState("skipped");
    await page.goBack();
    await ui.seesTitle(job);
    await ui.seesState("succeeded");
  },
);

consoleTest(
  "the dead jobs of a filter are dropped under Advanced, and then cannot be retried",
  async ({ t, broker, page, ui }) => {
    await startMailer(t, broker);
    const { dead } = await enqueueInEachState(broker);
    await enqueue(broker, "reject", 1);
    await ui.open(`${SUBSCRIBER}/jobs?state=dead&key=for-dead`);
    await ui.seesStat("Dead", "2");
    await ui.follow("Drop dead jobs");
    await ui.button("Drop matching").waitFor();
    assert.equal(await page.getByRole("button", { name: /Redrive/ }).count(), 0);
    await ui.click("Drop matching");
    await ui.submit("Drop", { "Type tasks to confirm": "tasks" });
    await ui.seesStat("Dead", "1");
    await ui.open(`/queues/jobs/jobs/${dead}`);
    await ui.sees("dropped", region(page, "Summary"));
    assert.equal(await ui.button("Retry").count(), 0);
  },
);
