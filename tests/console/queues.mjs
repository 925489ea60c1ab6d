import assert from "node:assert/strict";
import { consoleTest } from "./support/browser.mjs";

consoleTest("a queue is created, and altered only after a preview", async ({ broker, ui }) => {
  const settings = async () => {
    const queue = await broker.get("/queues/orders");
    return [queue.partitions, queue.ttl_seconds, queue.max_bytes, !!queue.keep_unread, queue.dedup_window_ms];
  };
  await ui.open("/");
  await ui.click("Create queue");
  await ui.attempt("Create", { Name: "my orders", TTL: "soon" }, /^Invalid ttl: expected .* 7d$/);
  await ui.attempt("Create", { TTL: "1h30m", "Size limit": "1GiB", "When full": "Drop the oldest, if consumed" }, "my orders");
  await ui.submit("Create", { Name: "orders", Partitions: "2", "Deduplication window": "5m" });
  await ui.follow("Settings");
  await ui.click("Edit");
  await ui.attempt("Preview", {}, "No setting was changed.");
  await ui.attempt("Preview", { Partitions: "3", TTL: "2d", "Size limit": "" }, /key/i);
  assert.deepEqual(await settings(), [2, 5400, 2 ** 30, true, 300_000]);
  await ui.submit("Apply");
  assert.deepEqual(await settings(), [3, 172_800, undefined, false, 300_000]);
  await ui.follow("Partitions");
  await ui.seesNames(["0", "1", "2"]);
});

consoleTest("truncating and dropping need the queue's name", async ({ broker, ui }) => {
  await broker.createQueue("orders");
  await broker.publish("orders", ["kept"]);
  await ui.open("/queues/orders/settings");
  await ui.click("Truncate");
  await ui.attempt("Truncate", { "Type orders to confirm": "order" }, "does not match");
  assert.equal((await broker.get("/queues/orders/messages")).messages.length, 1);
  await ui.submit("Truncate", { "Type orders to confirm": "orders" });
  await ui.seesStat("Messages", "0");

  await ui.click("Disable");
  await ui.submit("Disable");
  await ui.click("Enable");
  await ui.seesState("enabled");
  assert.ok(await ui.button("Drop").isDisabled());
  await ui.click("Disable");
  await ui.submit("Disable");
  await ui.click("Drop");
  await ui.submit("Drop", { "Type orders to confirm": "orders" });
  await ui.sees("No queues yet");
});

consoleTest("a queue that is created with the defaults has no chosen TTL", async ({ broker, ui }) => {
  await ui.open("/");
  await ui.click("Create queue");
  await ui.submit("Create", { Name: "q" });
  assert.equal((await broker.get("/queues/q")).ttl_seconds, 604_800);
  assert.equal((await broker.get("/queues/q/definition")).settings.ttl, undefined);
});

consoleTest("durations are read as on the command line, and compression is switched", async ({ broker, ui }) => {
  const settings = async () => {
    const { ttl_seconds, compression = "none" } = await broker.get("/queues/q");
    return [ttl_seconds, compression];
  };
  await ui.open("/");
  await ui.click("Create queue");
  await ui.submit("Create", { Name: "q", TTL: "86400", Compression: "zstd" });
  assert.deepEqual(await settings(), [86_400, "zstd"]);
  await ui.follow("Settings");
  await ui.sees("zstd");
  await ui.click("Edit");
  await ui.attempt("Preview", { TTL: "7 days", Compression: "None" }, /./);
  await ui.submit("Apply");
  assert.deepEqual(await settings(), [604_800, "none"]);
});
