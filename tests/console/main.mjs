// One process, so that the tests share a browser. Each has its own broker.
import { after, before, describe } from "node:test";
import { closeBrowser, launchBrowser } from "./support/browser.mjs";

describe("console", async () => {
  before(launchBrowser);
  after(closeBrowser);
  // A test that has timed out may have left something behind that keeps the process alive.
  after(() => setTimeout(() => process.exit(1), 30_000).unref());
  await import("./backlog.mjs");
  await import("./bulk.mjs");
  await import("./direction.mjs");
  await import("./figures.mjs");
  await import("./filters.mjs");
  await import("./find.mjs");
  await import("./history.mjs");
  await import("./incident.mjs");
  await import("./job-list.mjs");
  await import("./job-page.mjs");
  await import("./jobs.mjs");
  await import("./login.mjs");
  await import("./markup.mjs");
  await import("./messages.mjs");
  await import("./navigation.mjs");
  await import("./problems.mjs");
  await import("./queues.mjs");
  await import("./repair.mjs");
  await import("./schedules.mjs");
  await import("./subscribers.mjs");
  await import("./tasks.mjs");
});
