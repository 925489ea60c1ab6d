import assert from "node:assert/strict";
import { consoleTest } from "./support/browser.mjs";
import { eventually } from "./support/wait.mjs";
import { startWebhook } from "./support/webhook.mjs";

consoleTest("prefixes and headers filter a search and a subscriber", async ({ t, broker, page, ui }) => {
  const webhook = await startWebhook(t);
  await broker.createQueue("q");
  const message = (topic, region) => ({ topic, value: `${topic} ${region}`, headers: { region } });
  await broker.post("/queues/q/messages", {
    messages: [message("user.new", "eu"), message("order.paid", "us"), message("order.paid", "eu")],
  });
  await ui.open("/queues/q/messages");
  await ui.fill({ "Topic prefix": "order.", Headers: "region=eu" }, page);
  await ui.click("Search");
  await ui.seesMessages(["order.paid eu"]);

  await ui.follow("Subscribers");
  await ui.click("Add subscriber");
  await ui.attempt("Add", { Name: "s", Endpoints: webhook.url, "Required headers": "region" }, "expected name=value");
  await ui.submit("Add", {
    "Topic prefixes": "order.",
    "Required headers": "region=eu",
    "Start from": "earliest",
    "The broker may call": "any",
  });
  await ui.sees("region=eu");
  await eventually(() => assert.deepEqual(webhook.accepted, ["order.paid eu"]));
  await ui.click("Edit");
  await ui.submit("Save", { Topics: "refund", "Required headers": "" });
  const { topics, topic_prefixes, match } = await broker.get("/queues/q/subscribers/s");
  assert.deepEqual([topics, topic_prefixes, match], [["refund"], ["order."], undefined]);
});

consoleTest("a key that has reached its rate is named", async ({ t, broker, ui }) => {
  const webhook = await startWebhook(t);
  await broker.createQueue("q");
  await broker.subscribe("q", "s", { addresses: [webhook.url] });
  await ui.open("/queues/q/subscribers/s");
  await ui.click("Edit");
  await ui.submit("Save", { ordering: "key", "rate-per-key": "1/h" });
  await broker.publish("q", ["one", "two", "three"], { key: "customer-7" });
  await ui.sees("rate limit", ui.row("customer-7"));
});
