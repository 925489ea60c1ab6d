import assert from "node:assert/strict";
import { consoleTest } from "./support/browser.mjs";
import { numbered } from "./support/ui.mjs";

consoleTest("many queues are paged, sorted, filtered and found by keyboard", async ({ broker, page, ui }) => {
  const names = numbered("q", 55);
  for (const name of names) await broker.createQueue(name, name === "q53" ? 2 : 1);
  await ui.open("/queues");
  await ui.seesNames(names.slice(0, 50));
  await ui.click("Next");
  await ui.seesNames(names.slice(50));
  await page.getByLabel("Filter queues").fill("Q5");
  await ui.click("Partitions");
  await ui.seesNames(["q53", "q50", "q51", "q52", "q54"]);

  await page.keyboard.press("/");
  await ui.dialog.waitFor();
  for (const key of ["q", "4", "ArrowDown", "Enter"]) await page.keyboard.press(key);
  await ui.seesTitle("q41");
  await ui.button("Publish message").press("Enter");
  await ui.dialog.waitFor();
  await page.keyboard.press("Escape");
  await ui.dialog.waitFor({ state: "detached" });
  await ui.sees("Publish message", page.locator("button:focus"));
});

consoleTest("dead links and a lost connection are explained", async ({ broker, page, ui }) => {
  await ui.open("/%zz");
  await ui.sees("Page not found");
  await ui.open("/queues/late");
  await ui.sees(/^Not found/);
  await ui.open("/");
  await ui.sees("No queues yet");
  await page.context().setOffline(true);
  await ui.sees("this page is out of date");
  await broker.createQueue("late");
  await page.context().setOffline(false);
  await ui.seesNames(["late"]);
  assert.equal(await page.getByRole("alert").count(), 0);
});

consoleTest("the theme persists, and long names fit a phone", async ({ broker, page, ui }) => {
  const name = "n".repeat(120);
  await broker.createQueue(name);
  await broker.subscribe(name, name);
  await broker.post(`/queues/${name}/subscribers/${name}/pause`);
  await broker.publish(name, [name], { topic: name });
  await page.setViewportSize({ width: 375, height: 700 });
  for (const [path, text] of [
    ["/", "paused, 1 message waits"],
    ["/subscribers", "paused"],
    [`/queues/${name}/messages`, "Value"],
    [`/queues/${name}/subscribers/${name}`, "Routing"],
  ]) {
    await ui.open(path);
    await ui.sees(text);
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), path);
  }
  await ui.click("Switch theme");
  await page.reload();
  assert.equal(await page.evaluate(() => getComputedStyle(document.body).colorScheme), "dark");
});
