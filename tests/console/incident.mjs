import assert from "node:assert/strict";
import { consoleTest } from "./support/browser.mjs";
import { numbered } from "./support/ui.mjs";
import { FAST_RETRIES, startWebhook } from "./support/webhook.mjs";

consoleTest("an incident is noticed, diagnosed and resolved", async ({ t, broker, ui }) => {
  const webhook = await startWebhook(t, () => true);
  const orders = numbered("order-", 40);
  await broker.createQueue("orders");
  await broker.subscribe("orders", "billing", {
    addresses: [webhook.url],
    options: { ...FAST_RETRIES, "max-dead-in-a-row": "3" },
  });
  await ui.open("/");
  await ui.sees("No problems.");

  await broker.publish("orders", orders);
  await ui.follow(/failing orders \/ billing .* 37 messages wait.*\b500\b/);
  await ui.seesState("failing");
  await ui.seesStat("Lag", "37");
  await ui.sees(/\b500\b/);

  await ui.follow("Dead letters 3");
  await ui.row(/order-01.*\b500\b/).waitFor();
  await ui.button("Details").first().click();
  await ui.seesValue("order-00");
  await ui.follow("Explain delivery");
  await ui.sees("Attempt 2");
  await ui.follow("Open dead letters");
  await ui.click("Redrive all");
  await ui.attempt("Redrive", {}, "Stopped after 0 dead letters");

  webhook.fails = () => false;
  await ui.seesStat("Lag", "0");
  await ui.submit("Redrive");
  await ui.sees("billing accepted 3 dead letters.");
  await ui.sees("No dead letters");
  assert.deepEqual(webhook.accepted, [...orders.slice(3), ...orders.slice(0, 3)]);
  await ui.open("/");
  await ui.sees("No problems.");
});

consoleTest("only the chosen dead letters are redriven or dropped", async ({ t, broker, page, ui }) => {
  const webhook = await startWebhook(t, () => true);
  await broker.createQueue("q");
  await broker.subscribe("q", "s", { addresses: [webhook.url], options: FAST_RETRIES });
  const { ids } = await broker.publish("q", numbered("m", 6));
  const checkbox = (i) => page.getByLabel(`Select ${ids[i]}`, { exact: true });
  await ui.open("/queues/q/subscribers/s/dead-letters");
  await ui.seesStat("Dead letters", "6");
  webhook.fails = () => false;

  await ui.click("Redrive", page.getByRole("row").filter({ has: checkbox(1) }));
  await ui.submit("Redrive");
  await checkbox(2).check();
  await checkbox(4).check();
  await ui.click("Redrive 2 selected");
  await ui.submit("Redrive");
  await checkbox(0).check();
  await ui.click("Drop 1 selected");
  await ui.submit("Drop");
  const { dead_letters } = await broker.get("/queues/q/subscribers/s/dead-letters");
  assert.deepEqual(
    dead_letters.map(({ value }) => value),
    ["m03", "m05"],
  );

  // Dead letters outlive their subscriber.
  await ui.click("Delete");
  await ui.submit("Delete", { "Type s to confirm": "s" });
  await ui.open("/");
  await ui.follow(/^dead letters q \/ s .*\b2 stored/);
  await ui.seesState("deleted");
  await ui.click("Drop all");
  await ui.submit("Drop", { "Type s to confirm": "s" });
  await ui.sees("Dropped 2 dead letters.");
  assert.deepEqual(webhook.accepted, ["m01", "m02", "m04"]);
});

consoleTest("a blocking message is skipped", async ({ t, broker, ui }) => {
  const webhook = await startWebhook(t, (value) => value === "bad");
  await broker.createQueue("q");
  await broker.subscribe("q", "s", { addresses: [webhook.url], options: { ...FAST_RETRIES, "on-poison": "block" } });
  const { ids, partition } = await broker.publish("q", ["before", "bad", "after"]);
  await ui.open("/queues/q/subscribers/s");
  await ui.seesState("blocked");
  await ui.click("Skip");
  await ui.attempt("Preview", { Partition: String(partition) }, ids[1]);
  await ui.submit("Skip");
  await ui.seesStat("Lag", "0");
  await ui.seesStat("Dead letters", "1");
  assert.deepEqual(webhook.accepted, ["before", "after"]);
});

consoleTest("damaged dead letters are reported", async ({ broker, page, ui }) => {
  await broker.createQueue("q");
  await broker.subscribe("q", "s");
  // Damage needs a restart, so the broker's warning is added to its response.
  await page.route(/\/api\/.*dead-letters/, async (route) => {
    const json = await (await route.fetch()).json();
    await route.fulfill({ json: { ...json, warnings: ["partition 0 has damaged messages, which this page omits"] } });
  });
  await ui.open("/queues/q/subscribers/s/dead-letters");
  await ui.sees("has damaged messages");
  await ui.sees("No dead letters on this page");
});
