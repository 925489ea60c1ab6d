import assert from "node:assert/strict";
import { consoleTest } from "./support/browser.mjs";
import { eventually } from "./support/wait.mjs";
import { FAST_RETRIES, startWebhook } from "./support/webhook.mjs";

consoleTest("subscribers of several queues are found, resumed and redriven together", async ({ t, broker, page, ui }) => {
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
  await ui.click("Resume 2 selected");
  await ui.submit("Resume");

  webhook.fails = (value) => value === "mail-eu";
  await ui.click("Redrive 2 with dead letters");
  await ui.attempt("Redrive", {}, "failed for 1 of 2 subscribers");
  await ui.sees(/a \/ mail-eu: .*500/, ui.dialog);
  webhook.fails = () => false;
  await ui.submit("Redrive");
  assert.deepEqual(webhook.accepted, ["mail-us", "mail-eu"]);
  await page.getByLabel("Filter subscribers").fill("paused");
  await ui.seesNames(["billing"]);

  await ui.click("Find a queue or subscriber");
  await ui.fill({ Name: "-us" });
  await page.getByRole("option", { name: "b / mail-us" }).click();
  await ui.seesTitle("mail-us");
});
