import assert from "node:assert/strict";
import { consoleTest } from "./support/browser.mjs";
import { eventually } from "./support/wait.mjs";
import { FAST_RETRIES, startWebhook } from "./support/webhook.mjs";

consoleTest("a message is skipped from the list of blocked partitions", async ({ t, broker, ui }) => {
  const webhook = await startWebhook(t, (value) => value.startsWith("bad"));
  await broker.createQueue("q", 3);
  await broker.subscribe("q", "s", { addresses: [webhook.url], options: { ...FAST_RETRIES, "on-poison": "block" } });
  for (const partition of [0, 2]) await broker.publish("q", [`bad ${partition}`, `good ${partition}`], { partition });
  await ui.open("/queues/q/subscribers/s");
  await ui.row("cannot take bad 0").waitFor();
  await ui.click("Skip message", ui.row("cannot take bad 2"));
  await ui.submit("Skip");
  await ui.row("cannot take bad 2").waitFor({ state: "detached" });
  await eventually(() => assert.deepEqual(webhook.accepted, ["good 2"]));
  await ui.seesState("blocked");
});

consoleTest("an attempt is found by its webhook-id, and its message is sent again", async ({ t, broker, page, ui }) => {
  const webhook = await startWebhook(t, (value) => value === "bad");
  await broker.createQueue("q");
  await broker.subscribe("q", "s", { addresses: [webhook.url], options: FAST_RETRIES });
  const { ids } = await broker.publish("q", ["bad", "good"]);
  await eventually(async () => assert.equal((await broker.get("/queues/q/subscribers/s")).delivered, 1));
  const search = async (fields, outcome) => {
    await ui.fill(fields, page);
    await ui.click("Search");
    await eventually(async () =>
      assert.deepEqual(new Set(await page.locator("td .badge").allTextContents()), new Set([outcome])),
    );
  };
  await ui.open("/queues/q/subscribers/s/attempts");
  await search({ Outcome: "Failed" }, "failed");
  await ui.sees("cannot take bad");
  await search({ Outcome: "Any", Message: webhook.lastHeaders["webhook-id"] }, "delivered");
  await ui.follow(ids[1]);
  await ui.click("Send again");
  await ui.submit("Send");
  assert.deepEqual(webhook.accepted, ["good", "good"]);
});

consoleTest("a search limits which dead letters are redriven or dropped", async ({ t, broker, page, ui }) => {
  const webhook = await startWebhook(t, () => true);
  await broker.createQueue("q");
  await broker.subscribe("q", "s", { addresses: [webhook.url], options: FAST_RETRIES });
  for (const key of ["a", "b", "c"]) await broker.publish("q", [key], { key });
  await ui.open("/queues/q/subscribers/s/dead-letters");
  await ui.seesStat("Dead letters", "3");
  webhook.fails = () => false;
  await ui.fill({ Key: "b", From: "-1h" }, page);
  await ui.click("Search");
  await ui.click("Redrive matching");
  await ui.submit("Redrive");
  await ui.sees("No dead letter matches");
  await ui.fill({ Key: "", Error: "cannot take c" }, page);
  await ui.click("Search");
  await ui.click("Drop matching");
  await ui.submit("Drop", { "Type s to confirm": "s" });
  const { dead_letters } = await broker.get("/queues/q/subscribers/s/dead-letters");
  assert.deepEqual([webhook.accepted, dead_letters.map(({ value }) => value)], [["b"], ["a"]]);
});
