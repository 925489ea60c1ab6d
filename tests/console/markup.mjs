import assert from "node:assert/strict";
import { consoleTest } from "./support/browser.mjs";
import { startMailer, SUBSCRIBER } from "./support/mailer.mjs";
import { FAST_RETRIES, startWebhook } from "./support/webhook.mjs";

const MARKUP = `'"></pre><img data-markup src=x onerror=reportFault(1)><script data-markup>reportFault(2)</script>&amp;`;

consoleTest("markup in a message or a link is shown as text", async ({ t, broker, page, ui }) => {
  const webhook = await startWebhook(t, () => true);
  const json = { [MARKUP]: MARKUP };
  await broker.createQueue("q");
  await broker.subscribe("q", "s", { addresses: [webhook.url], topics: [MARKUP], options: FAST_RETRIES });
  const { ids } = await broker.post("/queues/q/messages", {
    key: MARKUP,
    messages: [{ topic: MARKUP, value: JSON.stringify(json), headers: json }],
  });
  const isText = async () => {
    await ui.sees(MARKUP);
    assert.equal(await page.locator("[data-markup]").count(), 0);
  };
  const payloadIsText = async () => {
    await ui.seesValue(JSON.stringify(json, null, 2));
    await isText();
    await ui.click("Text");
    await ui.seesValue(JSON.stringify(json));
    await isText();
  };

  const response = await ui.open(`/queues/q/messages?key=${encodeURIComponent(MARKUP)}`);
  const policy = response.headers()["content-security-policy"];
  assert.match(policy, /default-src 'none'/);
  assert.doesNotMatch(policy, /unsafe/);
  await ui.click("Details");
  await payloadIsText();

  await ui.open("/queues/q/subscribers/s");
  await ui.seesStat("Dead letters", "1");
  await isText();
  await ui.follow("Dead letters");
  await ui.click("Details");
  await payloadIsText();

  await ui.follow("Explain delivery");
  await ui.seesTitle(ids[0]);
  await payloadIsText();
});

consoleTest("markup in a task, key, argument, error or schedule is shown as text", async ({ t, broker, page, ui }) => {
  await startMailer(t, broker);
  const value = JSON.stringify({ customer: MARKUP });
  const [dead] = (await broker.publish("jobs", [value], { topic: "invoice", key: MARKUP })).job_ids;
  const [queued] = (await broker.publish("jobs", [MARKUP], { topic: MARKUP, key: `${MARKUP}2` })).job_ids;
  await broker.publish("jobs", [MARKUP], { topic: MARKUP, name: `${MARKUP}3`, every: "1h" });
  const isText = async (scope) => {
    await ui.sees(MARKUP, scope);
    assert.equal(await page.locator("[data-markup]").count(), 0);
  };

  await ui.open(SUBSCRIBER);
  await isText(page.locator("td .name"));
  await ui.click("Cancel all", page.locator("tr", { has: page.locator(".name", { hasText: MARKUP }) }));
  await isText(ui.dialog);
  await ui.submit("Close");
  await ui.follow(/^Schedules/);
  await isText(ui.row("every 1h"));
  await ui.row("every 1h").getByRole("link").click();
  await ui.follow(/^queued$/);
  await isText(ui.row(queued));
  assert.equal(await page.getByLabel("Task", { exact: true }).inputValue(), MARKUP);
  await ui.follow(queued);
  await isText(page.getByRole("region", { name: "Summary" }));

  await ui.open(`${SUBSCRIBER}/jobs?state=dead&key=${encodeURIComponent(MARKUP)}`);
  await isText(page.locator(".job-error"));
  await ui.follow(dead);
  await isText(page.getByRole("region", { name: "Last error" }).locator("pre"));
  await isText(page.getByRole("region", { name: "Summary" }));
});
