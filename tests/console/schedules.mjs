import assert from "node:assert/strict";
import { consoleTest } from "./support/browser.mjs";
import { reaches, startMailer } from "./support/mailer.mjs";
import { eventually } from "./support/wait.mjs";

const NAME = "<b>poll</b> &key=a+b #%2F";
const KEY = "東京 &name=?";

consoleTest("schedules are listed, counted, and cancelled after their handle has changed", async ({ broker, ui }) => {
  const pending = async () => (await broker.get("/queues/q/delayed")).delayed;
  await broker.createQueue("q");
  await broker.publish("q", ["ends"], { name: "trial", key: "acme", delay: "14d" });
  await broker.publish("q", ["news"], { topic: "digest", name: "weekly", cron: "0 9 * * MON", time_zone: "Asia/Tokyo" });
  await broker.publish("q", ["sync"], { name: NAME, key: KEY, every: "1s" });

  await ui.open("/queues/q/settings");
  await ui.click("Truncate");
  await ui.sees("This deletes 2 schedules.", ui.dialog);
  await ui.click("Cancel", ui.dialog);

  await ui.follow("Delayed");
  await ui.row(/trial.*acme.*ends/).waitFor();
  assert.equal(await ui.row("schedule").count(), 2);

  await ui.follow("Schedules");
  await ui.seesNames([NAME, "weekly"]);
  await ui.sees("05:30:00", ui.row(/0 9 \* \* MON Asia\/Tokyo.*digest/));
  await ui.click("Details", ui.row(KEY));
  await ui.seesValue("sync");
  await ui.click("Cancel", ui.row(KEY));
  const [listed] = await pending();
  await eventually(async () => assert.notEqual((await pending())[0].handle, listed.handle));
  await ui.submit("Cancel schedule");
  await ui.seesNames(["weekly"]);
  assert.deepEqual(
    (await pending()).map(({ name }) => name),
    ["weekly", "trial"],
  );
});

consoleTest("the state of a schedule's last run is two clicks from the overview", async ({ t, broker, page, ui }) => {
  const worker = await startMailer(t, broker);
  const declare = (every) => broker.publish("jobs", ['{"customer": "acme"}'], { topic: "invoice", name: "monthly", every });
  const lastRun = async () => (await broker.get("/queues/jobs/delayed?name=monthly")).delayed[0].last_job_id;
  await declare("1s");
  await eventually(async () => assert.ok(await lastRun()));
  await declare("30d");
  const job = await lastRun();
  await reaches(broker, job, "dead");
  await broker.publish("jobs", ["{}"], { topic: "export", name: "export", key: "export", every: "365d" });
  await ui.open("/");
  await page.getByRole("link", { name: "jobs", exact: true }).click();
  await ui.follow(/^Schedules/);
  await ui.sees("dead", ui.row("monthly"));
  await ui.sees("None recorded", ui.row("export"));
  await ui.click("Cancel", ui.row("export"));
  await ui.submit("Cancel schedule");
  await ui.seesNames(["invoice"]);

  await worker.proceed();
  await ui.row("monthly").getByRole("link", { name: /^dead/ }).click();
  await ui.seesTitle(job);
  await eventually(async () => assert.equal((await broker.get(`/queues/jobs/jobs/${job}`)).reason, undefined));
  await ui.click("Retry");
  await ui.seesState("succeeded");
  await page.goBack();
  await ui.sees("succeeded", ui.row("monthly"));
});
