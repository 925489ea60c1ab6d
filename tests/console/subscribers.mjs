import assert from "node:assert/strict";
import { consoleTest } from "./support/browser.mjs";
import { numbered } from "./support/ui.mjs";
import { eventually } from "./support/wait.mjs";
import { startWebhook } from "./support/webhook.mjs";

consoleTest("a subscriber is added, edited and deleted", async ({ t, broker, ui }) => {
  const [first, second] = [await startWebhook(t), await startWebhook(t)];
  await broker.createQueue("q");
  await broker.publish("q", ["one"]);
  await ui.open("/queues/q");
  await ui.click("Add subscriber");
  await ui.attempt("Add", { Name: "mailer", Endpoints: first.url }, "not public");
  await ui.submit("Add", {
    "The broker may call": "any",
    Topics: "t",
    "Start from": "earliest",
    "Webhook secret": `whsec_${btoa("s".repeat(32))}`,
    "Webhook headers": "X-Api-Key: one",
  });
  await ui.seesStat("Delivered", "1");
  assert.equal(first.lastHeaders["x-api-key"], "one");

  const before = await broker.get("/queues/q/subscribers/mailer");
  await ui.click("Edit");
  await ui.attempt(
    "Save",
    { Endpoints: second.url, Topics: "t\nu", "on-poison": "block", "call-timeout": "never" },
    "call-timeout",
  );
  await ui.attempt("Save", { "call-timeout": "45s" }, "give them again");
  await ui.submit("Save", { "Webhook headers": "none" });
  const after = await broker.get("/queues/q/subscribers/mailer");
  assert.deepEqual(after.options, { ...before.options, "on-poison": "block", "call-timeout": "45s" });
  await broker.publish("q", ["two"], { topic: "u" });
  await eventually(() => assert.deepEqual([first.accepted, second.accepted], [["one"], ["two"]]));
  assert.match(second.lastHeaders["webhook-signature"], /^v1,/);
  await ui.follow("Options");
  await ui.sees("45s", ui.row("call-timeout"));
  await ui.click("Edit");
  await ui.submit("Save", { "webhook-format": "json" });
  await ui.sees(/^json$/, ui.row("webhook-format"));

  await ui.click("Delete");
  await ui.submit("Delete", { "Type mailer to confirm": "mailer" });
  await ui.sees("No subscribers");
});

consoleTest("a seek does what its preview says", async ({ t, broker, ui }) => {
  const webhook = await startWebhook(t);
  await broker.createQueue("q");
  await broker.subscribe("q", "s", { addresses: [webhook.url] });
  await broker.publish("q", numbered("old", 3));
  await ui.open("/queues/q/subscribers/s");
  await ui.seesStat("Delivered", "3");
  await ui.click("Pause");
  await ui.seesState("paused");
  const { ids } = await broker.publish("q", numbered("new", 5));

  await ui.click("Seek");
  await ui.attempt("Preview", { Position: "earliest" }, "replays 3 messages and skips 0 messages");
  await ui.attempt(
    "Preview",
    { Position: ids[4], Partitions: "0", "Earlier unfinished messages": "discard" },
    "replays 0 messages and skips 4 messages",
  );
  await ui.submit("Seek");
  await ui.seesStat("Lag", "1");
  await ui.click("Unpause");
  await ui.seesStat("Lag", "0");
  assert.deepEqual(webhook.accepted, [...numbered("old", 3), "new04"]);
});

consoleTest("a seek keeps unfinished messages, and a filter asks before it skips them", async ({ broker, ui }) => {
  await broker.createQueue("q");
  await broker.subscribe("q", "s");
  const { ids } = await broker.publish("q", numbered("job", 3));
  await ui.open("/queues/q/subscribers/s");
  await ui.click("Seek");
  await ui.attempt("Preview", { Position: ids[2], Partitions: "0" }, "skips 0 messages");
  await ui.submit("Seek");
  await ui.click("Edit");
  await ui.attempt("Save", { Topics: "typo" }, "skips 3 unfinished messages");
  assert.deepEqual((await broker.get("/queues/q/subscribers/s")).topics, []);
  await ui.submit("Save anyway");
  assert.deepEqual((await broker.get("/queues/q/subscribers/s")).topics, ["typo"]);
});
