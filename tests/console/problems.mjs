import assert from "node:assert/strict";
import { consoleTest } from "./support/browser.mjs";
import { numbered } from "./support/ui.mjs";
import { eventually } from "./support/wait.mjs";
import { FAST_RETRIES, startWebhook } from "./support/webhook.mjs";

const TONES = { critical: "bad", warning: "warn", notice: "neutral" };

const shownProblems = (page) =>
  page
    .locator(".problem")
    .evaluateAll((rows) =>
      rows.map((row) => [
        row.querySelector(".badge").classList[1],
        ...[...row.querySelectorAll(".badge, strong, p")].map((part) => part.textContent),
      ]),
    );

consoleTest("the overview has the problems of `hqueue status`, and its verdict", async ({ t, broker, page, ui }) => {
  await broker.createQueue("orders");
  for (const name of numbered("paused-", 12)) {
    await broker.subscribe("orders", name);
    await broker.post(`/queues/orders/subscribers/${name}/pause`);
  }
  await broker.publish("orders", ["order"]);
  await ui.open("/");
  await ui.button("and 10 more").waitFor();
  await ui.sees("No problems.");
  assert.equal((await broker.command("status", "--check")).code, 0);
  assert.equal(await page.getByTitle("Problems", { exact: true }).count(), 0);

  const webhook = await startWebhook(t, () => true);
  await broker.subscribe("orders", "stuck", { addresses: [webhook.url], options: { ...FAST_RETRIES, "on-poison": "block" } });
  await broker.post("/queues", { name: "brief", partitions: 1, ttl_seconds: 1 });
  await broker.subscribe("brief", "late");
  await broker.publish("brief", ["unread"]);
  await broker.createQueue("jobs");
  await broker.publish("jobs", ["{}"], { key: "hq-any-1" });
  for (const name of [/^blocked orders \/ stuck/, /^expired brief \/ late/, /^no subscriber jobs/])
    await page.getByRole("region", { name: "Needs attention" }).getByRole("link", { name }).first().waitFor();
  assert.doesNotMatch(await page.content(), /No problems/);
  assert.equal((await broker.command("status", "--check")).code, 1);
  await ui.sees("blocked", ui.row("orders"));

  await ui.click("and 10 more");
  await eventually(async () => {
    const { problems } = JSON.parse((await broker.command("status", "--format", "json")).stdout);
    const expected = problems.map(({ severity, kind, queue, subscriber, text }) => [
      TONES[severity],
      kind.replaceAll("_", " "),
      subscriber ? `${queue} / ${subscriber}` : queue,
      text,
    ]);
    assert.deepEqual(await shownProblems(page), expected);
    assert.equal(await page.getByTitle("Problems", { exact: true }).textContent(), String(problems.length - 12));
  });
  await ui.follow(/^no subscriber jobs/);
  await ui.seesTitle("jobs");
  await ui.sees("has jobs but no subscriber");
});

for (const notify of ["endpoint-events", ""]) {
  consoleTest(
    `dead URLs ${notify ? "with" : "without"} --notify leave dead jobs on the overview`,
    async ({ t, broker, page, ui }) => {
      for (const queue of ["events", "endpoint-events", "jobs"]) await broker.createQueue(queue);
      const dead = await startWebhook(t, () => true);
      const healthy = await startWebhook(t);
      const options = { ...FAST_RETRIES, notify, "on-poison": "block" };
      // More than a collapsed list shows, and a small share of all.
      for (const name of numbered("dead-", 6)) await broker.subscribe("events", name, { addresses: [dead.url], options });
      for (const name of numbered("healthy-", 30)) await broker.subscribe("events", name, { addresses: [healthy.url], options });
      await broker.publish("events", ["event"]);
      await broker.subscribe("jobs", "tasks", { addresses: [dead.url], options: FAST_RETRIES });
      await broker.publish("jobs", ["job"]);

      await ui.open("/");
      const urgent = page.getByRole("region", { name: "Needs attention" });
      const customers = notify ? page.getByRole("region", { name: "Notices" }) : urgent;
      await ui.sees("events / dead-", customers);
      await ui.button(/^and \d+ more$/, customers).waitFor();
      await urgent.getByRole("link", { name: /^dead letters jobs/ }).waitFor();
      if (notify) await urgent.getByText("events / dead-").first().waitFor({ state: "detached" });
    },
  );
}

consoleTest("problems of unknown kinds are shown by their severity and subject", async ({ broker, page, ui }) => {
  await broker.createQueue("q");
  await broker.subscribe("q", "s");
  // The broker has no such kinds, so they are added to the response.
  const problems = [
    { kind: "moon_phase", severity: "critical", text: "the moon is <b>full</b>", queue: "q", subscriber: "s" },
    { kind: "tide", severity: "unheard_of", text: "the tide is high", broker: "b1" },
    { kind: "blocked", severity: "notice", text: "the view is blocked" },
  ];
  const overview = await broker.get("/overview");
  await page.route(/\/api\/v1\/overview/, (route) => route.fulfill({ json: { ...overview, problems, omitted_problems: 1200 } }));
  await ui.open("/");
  await ui.sees("And at least 1,200 more");
  assert.deepEqual(await shownProblems(page), [
    ["bad", "moon phase", "q / s", "the moon is <b>full</b>"],
    ["warn", "tide", "b1", "the tide is high"],
    ["neutral", "blocked", "Cluster", "the view is blocked"],
  ]);
  await ui.sees("moon phase", page.locator("td .bad"));
  await ui.follow("moon phase");
  await ui.seesTitle(/^s$/);
});
