import assert from "node:assert/strict";
import { consoleTest } from "./support/browser.mjs";
import { numbered } from "./support/ui.mjs";
import { eventually } from "./support/wait.mjs";
import { FAST_RETRIES, startWebhook } from "./support/webhook.mjs";
import { startWorker } from "./support/worker.mjs";

consoleTest(
  "a worker's running and waiting jobs are listed, and its failures have stack traces",
  async ({ t, broker, page, ui }) => {
    await broker.createQueue("q");
    await broker.subscribe("q", "s", { options: { ordering: "key", "retry-min": "1h", "retry-max": "1h" } });
    const worker = await startWorker(t, broker);
    const put = async (topic, value) => (await broker.publish("q", [value], { topic, key: `${topic}-key` })).ids[0];
    const rows = (name) => page.getByRole("region", { name }).getByRole("row");

    const long = await put("encode", "film");
    await ui.open("/queues/q/subscribers/s/jobs");
    await eventually(async () => assert.ok((await broker.get("/queues/q/subscribers/s/jobs")).running[0].running_ms > 1000));
    await page.reload();
    const [{ worker: name }] = (await broker.get("/queues/q/subscribers/s/jobs")).running;
    await rows("Running")
      .filter({ hasText: long })
      .filter({ hasText: name })
      .filter({ hasText: /film.*encode-key.*\dsStop$/ })
      .waitFor();
    await ui.seesStat("Lag", "1");
    assert.doesNotMatch(await page.getByRole("group", { name: "Lag" }).textContent(), /oldest/);

    const failed = await put("charge", numbered("card declined ", 60).join("\n"));
    await put("refund", "no such order");
    await put("later", "");
    await worker.proceed();
    await rows("Waiting")
      .filter({ hasText: /ValueError.*card declined.*charge-key.*retrying2in \d+[hm]/ })
      .waitFor();
    await rows("Waiting")
      .filter({ hasText: /later-key.*deferred.*1in (29|30)m/ })
      .waitFor();
    await ui.sees("No job is running");

    const trace = page.getByRole("group", { name: "Stack trace" }).and(page.locator("pre"));
    await ui.follow(failed);
    await ui.seesTitle(failed);
    const summary = page.getByText("Stack trace", { exact: true });
    await summary.waitFor();
    assert.equal(await trace.count(), 0);
    await summary.click();
    assert.match(await trace.textContent(), /in charge_card\n.*card declined 59/s);
    assert.ok(await trace.evaluate((pre) => pre.clientHeight < 400 && pre.scrollHeight > 800));

    await ui.open("/queues/q/subscribers/s/attempts");
    await ui.row("card declined").waitFor();
    await ui.fill({ Topic: "refund" }, page);
    await ui.click("Search");
    await ui.row("card declined").waitFor({ state: "detached" });
    await ui.click("Details");
    assert.match(await trace.textContent(), /in charge_card\n.*no such order/s);
  },
);

consoleTest("dead letters are chosen by topic, and a job is retried from its own page", async ({ t, broker, page, ui }) => {
  const [dropping, blocking] = [await startWebhook(t, () => true), await startWebhook(t, () => true)];
  await broker.createQueue("q");
  await broker.subscribe("q", "s", { addresses: [dropping.url], options: FAST_RETRIES });
  await broker.subscribe("q", "b", { addresses: [blocking.url], options: { ...FAST_RETRIES, "on-poison": "block" } });
  const { ids } = await broker.publish("q", ["first", "second"], { topic: "mail" });
  await broker.publish("q", ["third"], { topic: "sms" });
  await eventually(async () => {
    assert.equal((await broker.get("/queues/q/subscribers/s")).dead_letters, 3);
    assert.equal((await broker.get("/queues/q/subscribers/b")).state, "blocked");
  });
  dropping.fails = () => false;
  blocking.fails = () => false;

  await ui.open("/queues/q/subscribers/s/dead-letters");
  await ui.fill({ Topic: "sms" }, page);
  await ui.click("Search");
  await ui.click("Redrive matching");
  await ui.sees("Redrive 1 dead letter of sms?", ui.dialog);
  await ui.submit("Redrive");
  await ui.sees("No dead letter matches");

  await ui.open(`/queues/q/partitions/0/messages/${ids[0]}`);
  const delivery = (name) => page.getByRole("region", { name: `Delivery to ${name}` });
  await ui.click("Redrive", delivery("s"));
  await ui.submit("Redrive");
  await ui.button("Send again", delivery("s")).waitFor();
  assert.deepEqual(dropping.accepted, ["third", "first"]);
  await ui.click("Resume", delivery("b"));
  await ui.submit("Resume");
  await eventually(() => assert.deepEqual(blocking.accepted, ["first", "second", "third"]));
});

consoleTest("a running job is stopped, and a waiting one is run now", async ({ t, broker, page, ui }) => {
  await broker.createQueue("q");
  await broker.subscribe("q", "s", { options: { ordering: "key", "retry-min": "1h", "retry-max": "1h" } });
  await startWorker(t, broker);
  const attempts = async (topic) => (await broker.get(`/queues/q/subscribers/s/attempts?topic=${topic}`)).attempts.length;
  await ui.open("/queues/q/subscribers/s/jobs");
  for (const topic of ["encode", "charge", "refund"]) {
    await broker.publish("q", [`${topic} this`], { topic, key: topic });
    await ui.sees(`${topic} this`, page.locator("td code"));
  }
  await ui.seesStat("Running", "1");
  await ui.seesStat("Waiting", "2");

  await ui.click("Run now", ui.row("charge this"));
  await eventually(async () => assert.deepEqual([await attempts("charge"), await attempts("refund")], [2, 1]));
  await ui.click("Stop", ui.row("encode this"));
  await ui.submit("Stop");
  await ui.sees("No job is running");
  await ui.seesStat("Dead letters", "1");

  await ui.fill({ Topic: "refund" }, page);
  await ui.click("Search");
  await ui.seesNames(["refund"]);
  await ui.follow(/^\d+:\d+$/);
  await ui.sees("Delivery to s");
  await ui.click("Run now");
  await eventually(async () => assert.equal(await attempts("refund"), 2));
  await ui.click("Stop");
  await ui.submit("Stop");
  await ui.seesState("dead");
});
