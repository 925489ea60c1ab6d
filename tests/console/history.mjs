import assert from "node:assert/strict";
import { consoleTest } from "./support/browser.mjs";
import { numbered } from "./support/ui.mjs";
import { eventually } from "./support/wait.mjs";
import { FAST_RETRIES, startWebhook } from "./support/webhook.mjs";

consoleTest(
  "a job's page has its id, its state and its attempts, and folds the other subscribers",
  async ({ t, broker, page, ui }) => {
    let calls = 0;
    const webhook = await startWebhook(t, () => calls++ === 0);
    await broker.createQueue("q", 2);
    for (const name of numbered("a", 12)) await broker.subscribe("q", name, { addresses: [webhook.url], topics: [name] });
    await broker.subscribe("q", "s", { addresses: [webhook.url], options: FAST_RETRIES });
    const [job] = (await broker.publish("q", ["flaky"], { partition: 1 })).job_ids;
    await ui.open("/queues/q");
    await ui.findJob(job);
    await ui.seesState("succeeded");
    await ui.sees(job, page.locator(".page-header"));
    const deliveries = page.getByRole("region", { name: "Delivery to" });
    await eventually(async () => {
      assert.equal(await deliveries.count(), 1);
      assert.match(await deliveries.textContent(), /Attempt 1 to http.* took \d.*cannot take flaky.*Attempt 2 to http.* took \d/);
    });
    await page.getByText("Filtered out by 12 subscribers").click();
    await ui.sees("a11", page.locator(".folded"));
  },
);

consoleTest("a list of messages follows their states, and a job id is a position", async ({ t, broker, page, ui }) => {
  const webhook = await startWebhook(t, (value) => value === "bad");
  await broker.createQueue("q", 2);
  await broker.subscribe("q", "s", { addresses: [webhook.url], options: FAST_RETRIES });
  await broker.post("/queues/q/subscribers/s/pause");
  await broker.publish("q", ["bad"], { partition: 1 });
  const [job] = (await broker.publish("q", ["good"], { partition: 1, delay: "1ms" })).job_ids;
  await eventually(async () => assert.equal((await broker.get(`/queues/q/jobs/${job}`)).state, "queued"));
  await broker.publish("q", ["elsewhere"], { partition: 0 });
  await ui.open("/queues/q/messages");
  await ui.sees("queued", ui.row("good"));
  await broker.post("/queues/q/subscribers/s/unpause");
  await ui.sees("succeeded", ui.row("good"));
  await ui.sees("dead", ui.row("bad"));

  await ui.fill({ From: job }, page.getByRole("search"));
  await ui.click("Search");
  await ui.seesMessages(["good"]);
  await ui.open("/queues/q/subscribers/s");
  await ui.click("Seek");
  await ui.attempt("Preview", { Position: job, Partitions: "0" }, "is in partition 1");
  await ui.attempt("Preview", { Partitions: "" }, "replays 1 message and");
});

consoleTest("attempts are paged, and found by a job id", async ({ t, broker, page, ui }) => {
  const webhook = await startWebhook(t);
  await broker.createQueue("q");
  await broker.subscribe("q", "s", { addresses: [webhook.url], options: { "batch-messages": "1" } });
  const { ids, job_ids } = await broker.publish("q", numbered("m", 55));
  await eventually(async () => assert.equal((await broker.get("/queues/q/subscribers/s")).delivered, 55));
  const seesIds = (expected) =>
    eventually(async () => assert.deepEqual(await page.locator("td a").allTextContents(), expected.toReversed()));
  await ui.open("/queues/q/subscribers/s/attempts");
  await seesIds(ids.slice(5));
  await ui.click("Next");
  await seesIds(ids.slice(0, 5));
  await ui.fill({ Message: job_ids[20] }, page);
  await ui.click("Search");
  await seesIds([ids[20]]);
});
