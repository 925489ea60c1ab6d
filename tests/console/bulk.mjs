import assert from "node:assert/strict";
import { consoleTest } from "./support/browser.mjs";
import { eventually } from "./support/wait.mjs";
import { FAST_RETRIES, startWebhook } from "./support/webhook.mjs";

consoleTest("subscribers of several queues are found, unpaused and redriven together", async ({ t, broker, page, ui }) => {
  const webhook = await startWebhook(t, () => true);
  for (const [queue, name] of [
    ["a", "mail-eu"],
    ["b", "mail-us"],
    ["c", "billing"],
  ]) {
    await broker.createQueue(queue);
    await broker.subscribe(queue, name, { addresses: [webhook.url], options: FAST_RETRIES });
    await broker.publish(queue, [name]);
    const path = `/queues/${queue}/subscribers/${name}`;
    await eventually(async () => assert.equal((await broker.get(path)).dead_letters, 1));
    await broker.post(`${path}/pause`);
  }
  await ui.open("/subscribers");
  await ui.seesNames(["mail-eu", "mail-us", "billing"]);
  await page.getByLabel("Select all that match").check();
  await page.getByLabel("Filter subscribers").fill("MAIL");
  await ui.click("Unpause 2 selected");
  await ui.submit("Unpause");

  webhook.fails = (value) => value === "mail-eu";
  await ui.click("Redrive 2 with dead letters");
  await ui.attempt("Redrive", {}, "failed for 1 of 2 subscribers");
  await ui.sees(/a \/ mail-eu: .*500/, ui.dialog);
  webhook.fails = () => false;
  await ui.submit("Redrive");
  assert.deepEqual(webhook.accepted, ["mail-us", "mail-eu"]);
  await page.getByLabel("Filter subscribers").fill("paused");
  await ui.seesNames(["billing"]);

  await ui.click("Find a queue, subscriber or job");
  await ui.fill({ "Name, id or handle": "-us" });
  await page.getByRole("option", { name: "b / mail-us" }).click();
  await ui.seesTitle("mail-us");
});

consoleTest(
  "a queue with many subscribers lists those in trouble, and the filter finds the rest",
  async ({ broker, page, ui }) => {
    await broker.createQueue("many");
    const names = Array.from({ length: 130 }, (_, n) => `customer-${1000 + n}`);
    for (const name of names) await broker.subscribe("many", name, { topics: [name] });
    await broker.post("/queues/many/messages", { messages: [{ topic: "customer-1120", value: "late" }] });
    const { subscriptions, totals } = await broker.get("/queues/many/status?limit=1");
    assert.deepEqual(
      [subscriptions.map(({ name }) => name), totals.subscribers, totals.lag_messages],
      [["customer-1120"], 130, 1],
    );

    await ui.open("/queues/many");
    await ui.sees(/These are 100 of 130 subscribers/);
    await page.getByLabel("Filter subscribers").fill("-1129");
    await ui.seesNames(["customer-1129"]);
    await page.getByLabel("Filter subscribers").fill("");
    await ui.click("List all");
    await ui.sees(/of 130$/);
    await page.getByLabel("Select all that match").check();
    await page.getByRole("button", { name: "Resume 130 selected" }).waitFor();
  },
);
