import assert from "node:assert/strict";
import { consoleTest } from "./support/browser.mjs";
import { eventually } from "./support/wait.mjs";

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
  await ui.sees(/^cancelled$/);
});
