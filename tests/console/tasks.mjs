import assert from "node:assert/strict";
import { consoleTest } from "./support/browser.mjs";
import { numbered } from "./support/ui.mjs";
import { eventually } from "./support/wait.mjs";
import { startWorker } from "./support/worker.mjs";

const SUBSCRIBER = "/queues/jobs/subscribers/tasks";
/** The status doubles the backslash, and a request must not. */
const CHORES = numbered("chore\\", 19);
const ARGUMENTS = '{"customer": "confidential"}';

/** Runs three jobs of each of 20 tasks. Those of `send_invoice` become dead letters. */
async function deployBadly(t, broker) {
  await broker.createQueue("jobs", 2);
  const worker = await startWorker(t, broker, "shop.py");
  await eventually(async () => assert.equal((await broker.get(SUBSCRIBER)).workers.length, 1));
  for (const topic of [...CHORES, "send_invoice"])
    await broker.publish("jobs", Array(3).fill(ARGUMENTS), { topic, key: `confidential-${topic}` });
  await eventually(async () => {
    const { delivered, dead_letters } = await broker.get(SUBSCRIBER);
    assert.deepEqual([delivered, dead_letters], [57, 3]);
  });
  return worker;
}

consoleTest("one failing task of 20 is named, traced, paused and retried", async ({ t, broker, page, ui }) => {
  const worker = await deployBadly(t, broker);
  const { task } = ui;
  const pausedTopics = async () => (await broker.get(SUBSCRIBER)).paused_topics;

  await ui.open("/");
  await ui.sees("jobs / tasks / send_invoice");
  assert.doesNotMatch(await page.content(), /chore/);
  // Its dead jobs belong to the same incident.
  const incident = page.locator(".incident");
  await ui.sees(/^\+\d$/, incident);
  await eventually(async () => assert.equal(await incident.getByRole("link").count(), 1));
  assert.ok((await incident.boundingBox()).height < 50);
  await ui.click("More about this problem");
  await incident.getByRole("link", { name: /^dead letters/ }).waitFor();
  await ui.follow(/task failing.*send_invoice.*KeyError/);
  await ui.sees(/in look_up_vat/, page.locator("pre"));
  assert.equal(await task("").count(), 20);
  await ui.seesTask("send_invoice", { Succeeded: "0", "Failed attempts": "6", Dead: "3" });
  await ui.seesTask("\\07", { Succeeded: "3", "Failed attempts": "0", Dead: "0" });

  await ui.click("Pause", task("send_invoice"));
  await ui.sees("paused", task("send_invoice"));
  assert.deepEqual(await pausedTopics(), ["send_invoice"]);
  await broker.publish("jobs", [ARGUMENTS], { topic: "send_invoice" });
  await ui.seesStat("Queued or retrying", "1");

  // Another task's dead job is neither counted nor retried.
  await ui.click("Pause", task("\\07"));
  await ui.sees("paused", task("\\07"));
  const { partition, ids } = await broker.publish("jobs", [ARGUMENTS], { topic: CHORES[7] });
  await ui.seesStat("Queued or retrying", "2");
  await broker.post(`${SUBSCRIBER}/interrupt`, { partition, id: ids[0] });
  await ui.seesStat("Dead", "4");

  await worker.proceed();
  await ui.click("Unpause", task("\\07"));
  await eventually(async () => assert.deepEqual(await pausedTopics(), ["send_invoice"]));
  await ui.click("Retry all", task("send_invoice"));
  await ui.sees("Retry 3 jobs of send_invoice?", ui.dialog);
  await ui.sees("run when you unpause it", ui.dialog);
  await ui.submit("Retry jobs");
  await ui.sees("Retried 3 jobs of send_invoice.");
  await ui.seesStat("Dead", "1");
  await ui.click("Unpause", task("send_invoice"));
  await ui.seesTask("send_invoice", { "Queued or retrying": "0", Succeeded: "4", Dead: "0" });
  await task("send_invoice")
    .getByRole("img", { name: /^[1-9]\d*% of the attempts failed/ })
    .waitFor();

  await ui.follow("Workers 1");
  await ui.click("Details", ui.row(/200 of 4/));
  await ui.sees("send_invoice", page.getByRole("region", { name: "Workers" }));
  await ui.open(SUBSCRIBER);
  await page.getByLabel("Filter tasks").fill("INVOICE");
  await ui.seesNames(["send_invoice"]);
});

consoleTest(
  "a task's keys, arguments and traces need the grant to consume",
  async ({ t, broker, page, ui }) => {
    await deployBadly(t, broker);
    await broker.post(`${SUBSCRIBER}/pause-topics`, { topics: ["send_invoice"] });
    const [queued] = (await broker.publish("jobs", [ARGUMENTS], { topic: "send_invoice", key: "confidential-key" })).job_ids;
    const bodies = [];
    page.on("response", (response) => bodies.push(response.text().catch(String)));

    await ui.open("/");
    await ui.signIn(broker.tokens.viewer);
    await ui.follow(/task failing.*send_invoice/);
    await ui.sees("Stack traces need the grant");
    for (const [link, text] of [
      ["Queued or retrying: 1", queued],
      ["Dead: 3", "KeyError"],
      ["Failed attempts: 6", "Endpoint or error"],
      [/^\d+-\d+-\d+$/, "Arguments, keys and stack traces need the grant"],
    ]) {
      await page.getByRole("region", { name: "Tasks" }).getByRole("link", { name: link }).click();
      await ui.sees(text, page.locator("main > :not(.terse)"));
      await page.goBack();
      await ui.sees("Stack traces need the grant");
    }
    for (const body of await Promise.all(bodies)) assert.doesNotMatch(body, /confidential|look_up_vat/);

    await ui.click("Sign out");
    await ui.signIn(broker.tokens.developer);
    await ui.sees(/in look_up_vat/, page.locator("pre"));
    await ui.task("send_invoice").getByRole("link", { name: "Queued or retrying" }).click();
    await ui.sees(ARGUMENTS, ui.row("confidential-key"));
  },
  { principals: { viewer: "monitor:jobs", developer: "consume:jobs" } },
);
