import assert from "node:assert/strict";
import { buffer } from "node:stream/consumers";
import { consoleTest } from "./support/browser.mjs";
import { numbered } from "./support/ui.mjs";

consoleTest("messages are paged and filtered, and a search is a link", async ({ broker, page, ui }) => {
  const values = numbered("m", 60);
  await broker.createQueue("q", 2);
  await broker.publish("q", values, { key: "a" });
  const search = async (fields, expected) => {
    await ui.fill(fields, page.getByRole("search"));
    await ui.click("Search");
    await ui.seesMessages(expected);
  };
  await ui.open("/queues/q/messages");
  await ui.seesMessages(values.slice(10).reverse());
  await ui.click("Next");
  await ui.seesMessages(values.slice(0, 10).reverse());

  await broker.publish("q", ["r1", "r2"], { topic: "refund", key: "b&c" });
  await search({ Topic: "refund" }, ["r2", "r1"]);
  await search({ Topic: "", Key: "b&c", Order: "Oldest first" }, ["r1", "r2"]);
  await page.reload();
  await ui.seesMessages(["r1", "r2"]);
  assert.equal(await page.getByLabel("Order").inputValue(), "oldest");
  await page.goBack();
  await ui.seesMessages(["r2", "r1"]);
  assert.equal(await page.getByLabel("Topic", { exact: true }).inputValue(), "refund");

  await search({ Topic: "", Contains: "m1" }, values.slice(10, 20).reverse());
  await search({ Contains: "b&c " }, []);
  await ui.sees("Contains starts or ends with a space");
  await search({ Contains: "b&c" }, ["r2", "r1"]);

  const shownTime = await ui.row("r1").locator("time").textContent();
  await search({ Contains: "", To: shownTime }, values.slice(10).reverse());
  await search({ From: shownTime, To: "" }, ["r2", "r1"]);
  await search({ From: "teatime" }, []);
  await ui.sees("teatime", page.getByRole("alert"));
});

consoleTest("the live tail follows, pauses and catches up after a burst", async ({ broker, ui }) => {
  await broker.createQueue("q");
  await ui.open("/queues/q/messages?topic=t");
  await ui.click("Live tail");
  await ui.sees("Waiting for messages");
  await broker.publish("q", ["filtered"], { topic: "other" });
  await broker.publish("q", ["one"]);
  await ui.seesMessages(["one"]);
  await ui.click("Details");
  await ui.sees("Paused.");
  await broker.publish("q", ["two", "three"]);
  await ui.click("Resume");
  await ui.seesMessages(["three", "two", "one"]);
  const burst = numbered("m", 5000);
  await broker.publish("q", burst);
  await ui.seesMessages(burst.slice(-50).reverse());
});

consoleTest("text and binary messages are published exactly", async ({ broker, page, ui }) => {
  await broker.createQueue("q", 2);
  await ui.open("/queues/q/messages");
  await ui.click("Publish message");
  await ui.attempt("Publish", { Topic: "t", Value: " 你好\nworld ", Key: "k", Headers: "trace" }, "expected name=value");
  await ui.submit("Publish", { Headers: "trace=a=b" });
  await ui.seesMessages([" 你好\nworld "]);
  assert.deepEqual((await broker.get("/queues/q/messages")).messages[0].headers, { "hq-key": "k", trace: "a=b" });

  await ui.click("Publish message");
  await ui.submit("Publish", { Topic: "t", Encoding: "Base64", Value: "/wBB", Partition: "1" });
  await page.getByRole("status").getByRole("link").click();
  await ui.seesValue(`00000000  ${"ff 00 41".padEnd(47)}  ..A`);
  assert.match(page.url(), /partitions\/1\//);
  const [download] = await Promise.all([page.waitForEvent("download"), ui.click("Download")]);
  assert.deepEqual([...(await buffer(await download.createReadStream()))], [0xff, 0, 0x41]);
});

consoleTest("delayed messages are scheduled and cancelled", async ({ broker, ui }) => {
  const day = new Date(Date.now() + 3 * 86_400_000).toISOString().slice(0, 10);
  await broker.createQueue("q");
  await ui.open("/queues/q/delayed");
  await ui.sees("No delayed messages");
  for (const fields of [
    { Topic: "reminder", Key: "c42", Value: "call back", Delay: "30m" },
    { Topic: "renewal", Delay: `${day} 12:00` },
  ]) {
    await ui.click("Publish message");
    await ui.submit("Publish", fields);
  }
  await ui.sees(`Scheduled for ${day} 12:00:00`);
  await ui.click("Details", ui.row(/reminder.*c42.*call back/));
  await ui.seesValue("call back");
  await ui.click("Cancel", ui.row("reminder"));
  await ui.submit("Delete");
  const { delayed } = await broker.get("/queues/q/delayed");
  assert.deepEqual(
    delayed.map(({ deliver_at }) => Date.parse(deliver_at)),
    [Date.parse(`${day}T06:30:00Z`)],
  );
});

consoleTest("stray spaces and pasted typography need a second look", async ({ broker, ui }) => {
  await broker.createQueue("q");
  await ui.open("/queues/q/messages");
  await ui.click("Publish message");
  await ui.attempt("Publish", { Topic: "paid " }, "Topic starts or ends with a space");
  await ui.attempt("Publish", { Topic: "paid", Value: "{\u201ca\u201d: 1}" }, "Value looks like JSON");
  await ui.attempt("Publish", { Value: "v", Key: "c\u201342" }, "Key contains a typographic dash");
  assert.deepEqual((await broker.get("/queues/q/messages")).messages, []);
  await ui.submit("Publish anyway");
  assert.equal((await broker.get("/queues/q/messages")).messages[0].headers["hq-key"], "c\u201342");
});
