import assert from "node:assert/strict";
import { consoleTest } from "./support/browser.mjs";
import { eventually } from "./support/wait.mjs";
import { FAST_RETRIES, startWebhook } from "./support/webhook.mjs";
import { runScript } from "./support/worker.mjs";

const PARTITIONS = [0, 1, 2, 3];

/** Puts that arrive within one millisecond get the same id in different partitions. */
const publishTwins = (broker) =>
  eventually(async () => {
    const requests = PARTITIONS.map((partition) => ({ partition, messages: [{ topic: "t", value: `twin ${partition}` }] }));
    const puts = (await broker.post("/queues/q/batch", { requests })).outcomes.map(({ result }) => result);
    const groups = puts.map(({ ids }) => puts.filter((other) => other.ids[0] === ids[0]));
    return groups.find((group) => group.length > 1) ?? assert.fail("all ids differ");
  });

consoleTest("a job is found by its id or its handle", async ({ broker, page, ui }) => {
  await broker.createQueue("other");
  await broker.createQueue("q", PARTITIONS.length);
  const { ids } = await broker.publish("q", ["alone"], { partition: 2 });
  const released = await broker.publish("q", ["released 0", "released 1"], { delay: "100ms" });
  const pending = await broker.publish("q", ["pending"], { delay: "1h" });

  await ui.open("/queues/q");
  await ui.findJob(ids[0]);
  await ui.seesValue("alone");
  await page.goBack();
  await ui.seesTitle(/^q$/);

  const twins = await publishTwins(broker);
  const { partition, ids: shared } = twins[1];
  await ui.findJob(shared[0]);
  for (const twin of twins) await ui.row(`${twin.partition}/${shared[0]}`).waitFor();
  await ui.findJob(`${partition} ${shared[0]}`);
  await ui.seesValue(`twin ${partition}`);

  // The queue whose page is open comes first.
  await page.keyboard.press("/");
  await ui.dialog.getByRole("combobox").fill(`${released.handle}.1`);
  await ui.dialog.getByRole("option", { name: "in other" }).waitFor();
  await page.keyboard.press("Enter");
  await ui.seesValue("released 1");

  await ui.open("/queues/q");
  await ui.findJob("nonsense");
  await ui.sees("Not an id or a handle");
  await ui.findJob("9999999999999:0");
  await ui.sees("No job has this id");
  await ui.findJob(pending.handle);
  await page.locator(`time[datetime="${new Date(pending.deliver_at).toISOString()}"]`).waitFor();
  await ui.follow("Open delayed messages");
  await ui.click("Cancel");
  await ui.submit("Delete");
  await ui.findJob(pending.handle);
  await ui.sees(/^skipped$/);
  await ui.sees("it was cancelled");
});

consoleTest("the id that Django returns finds its job", async ({ t, broker, page, ui }) => {
  const webhook = await startWebhook(t, (value) => value.includes('"dead '));
  const subscriber = "/queues/default/subscribers/s";
  await broker.createQueue("default", 2);
  await broker.subscribe("default", "s", { addresses: [webhook.url], topics: ["__main__.work"], options: FAST_RETRIES });
  await broker.post(`${subscriber}/pause`);
  const ids = await runScript(broker, "django_enqueue.py");
  // Several pages of other jobs come first, and some mention the ids.
  const mention = Object.values(ids).join();
  await broker.publish("default", Array(250).fill(mention));
  await broker.publish("default", [mention], { delay: "1h" });
  await broker.post("/queues/default/batch", {
    requests: Array(110).fill({ delay: "1h", messages: [{ topic: "t", value: "" }] }),
  });
  const find = async (id) => {
    await ui.open("/queues/default");
    await ui.seesTitle("default");
    await ui.findJob(id);
  };
  const finds = async (fate, state) => {
    for (const name of [`${fate} None`, `${fate} acme`]) {
      await find(ids[name]);
      await ui.sees(name, page.locator("pre"));
      await ui.sees(state, page.locator(".timeline .badge"));
    }
  };

  await finds("finished", "queued");
  await broker.post(`${subscriber}/unpause`);
  await finds("finished", "succeeded");
  await finds("dead", "dead");
  await ui.seesState("dead");
  assert.equal(await page.locator("main .good").count(), 0);
  for (const name of ["delayed None", "delayed acme"]) {
    await find(ids[name]);
    const handle = await page.getByRole("region", { name: "Delayed put" }).locator("code").textContent();
    assert.deepEqual(JSON.parse((await broker.get(`/queues/default/delayed/${handle}`)).messages[0].value), { name });
  }
  const unprefixed = "9f3a5c0e7b1d4e2fa6c8d0b2e4f61a3c";
  await broker.publish("default", ["without a prefix"], { key: unprefixed });
  await find(unprefixed);
  await ui.seesValue("without a prefix");
  await find(`hq-any-${"0".repeat(32)}`);
  await ui.sees("No job has this id");

  // Once a message has expired, only its dead letter has the id.
  await page.route(/\/queues\/default\/messages\?/, (route) => route.fulfill({ json: { messages: [], more: false } }));
  await finds("dead", "dead");
});
