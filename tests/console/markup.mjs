import assert from "node:assert/strict";
import { consoleTest } from "./support/browser.mjs";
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
