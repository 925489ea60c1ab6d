import assert from "node:assert/strict";
import { consoleTest } from "./support/browser.mjs";
import { eventually } from "./support/wait.mjs";
import { FAST_RETRIES, startWebhook } from "./support/webhook.mjs";

consoleTest("lag is shown by partition, and brokers with their resources", async ({ broker, page, ui }) => {
  await broker.createQueue("q", 2);
  await broker.subscribe("q", "a");
  await broker.subscribe("q", "b", { topics: ["rare"] });
  await broker.publish("q", ["1", "2"], { partition: 1 });
  await broker.publish("q", ["3"], { partition: 1, topic: "rare" });
  const seesLag = (expected) =>
    eventually(async () => {
      const column = (await page.locator("th").allTextContents()).indexOf("Lag") + 1;
      assert.deepEqual(await page.locator(`td:nth-child(${column})`).allTextContents(), expected);
    });
  await ui.open("/queues/q/partitions");
  await seesLag(["0", "4"]);
  await ui.open("/queues/q/subscribers/b/checkpoints");
  await seesLag(["0", "1"]);
  await ui.open("/brokers");
  await ui.row(/\d+\.\d+\.\d+.*iB of .*iB of /).waitFor();
});

consoleTest("a chart starts with the broker's history", async ({ t, broker, page, ui }) => {
  const webhook = await startWebhook(t, () => true);
  await broker.createQueue("q");
  await broker.subscribe("q", "s", { addresses: [webhook.url], options: { ...FAST_RETRIES, "max-attempts": "1000000" } });
  await broker.publish("q", ["1", "2", "3"]);
  // Only the broker can know about this lag and these failures, because the tab is opened after they are gone.
  await eventually(async () => {
    const { samples } = await broker.get("/history");
    assert.ok(samples.some(({ lag_messages, failed }) => lag_messages === 3 && failed >= 0.1));
  });
  await broker.post("/queues/q/subscribers/s/seek", { position: "latest" });
  const hoverUntil = (name, legend) =>
    eventually(async () => {
      const chart = page.getByRole("region", { name });
      const plot = chart.locator(".u-over");
      await plot.scrollIntoViewIfNeeded();
      const { x, y, width } = await plot.boundingBox();
      for (let offset = width - 1; offset > 0; offset -= width / 20) {
        await page.mouse.move(x + offset, y + 20);
        if (legend.test(await chart.locator(".legend").last().textContent())) return;
      }
      assert.fail(`no sample with ${legend} on ${page.url()}`);
    });
  for (const path of ["/", "/queues/q", "/queues/q/subscribers/s"]) {
    await ui.open(path);
    await hoverUntil("Lag", /^Messages 3$/);
    await hoverUntil("Throughput", /^Failed [\d.]*[1-9]/);
  }
});

consoleTest("rows that wait in an outbox are shown with their cause", async ({ broker, page, ui }) => {
  // An outbox needs PostgreSQL, so its entry is added to the broker's response.
  const outbox = [
    { database: "db:5432/shop", queue: "orders", waiting: 1200, oldest_seconds: 90, failed: 3, cause: "no such queue" },
  ];
  const overview = await broker.get("/overview");
  await page.route(/\/api\/v1\/overview/, (route) => route.fulfill({ json: { ...overview, outbox } }));
  await ui.open("/");
  await ui.row(/orders.*shop.*1,200.*1m 30s.*3.*no such queue/).waitFor();
});
