import assert from "node:assert/strict";
import { join } from "node:path";
import { chromium } from "playwright-core";
import { Broker } from "./broker.mjs";
import { test } from "./deadline.mjs";
import { Ui } from "./ui.mjs";
import { TIMEOUT_MS } from "./wait.mjs";

const FLAGS = [
  "--disable-gpu",
  "--disable-quic",
  "--no-first-run",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
  "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
];

let browser;

export async function launchBrowser() {
  browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: FLAGS });
  return browser;
}

export const closeBrowser = () => browser?.close();

/** Collects what must never happen on any page. */
async function watch(page, origin) {
  const faults = [];
  page.on("pageerror", (error) => faults.push(`uncaught: ${error.stack}`));
  page.on("request", (request) => new URL(request.url()).origin === origin || faults.push(`outside request: ${request.url()}`));
  await page.exposeFunction("reportFault", (fault) => faults.push(fault));
  await page.addInitScript(() =>
    addEventListener("securitypolicyviolation", (event) => window.reportFault(`CSP: ${event.violatedDirective}`)),
  );
  return faults;
}

function replaceBundle(page, directory) {
  return page.route(/\/app\.(js|css)$/, (route) =>
    route.fulfill({ path: join(directory, new URL(route.request().url()).pathname) }),
  );
}

/** A test with its own broker and browser context. */
export function consoleTest(name, body, { principals } = {}) {
  test(name, async (t) => {
    const broker = new Broker();
    t.after(() => broker.stop());
    await broker.start(principals);
    // A zone with an odd offset shows any mix-up of local time and UTC.
    const page = await browser.newPage({
      baseURL: broker.url,
      ignoreHTTPSErrors: true,
      timezoneId: "Asia/Kolkata",
      reducedMotion: "reduce",
    });
    page.setDefaultTimeout(TIMEOUT_MS);
    const faults = await watch(page, broker.url);
    if (process.env.HQUEUE_CONSOLE_DIST) await replaceBundle(page, process.env.HQUEUE_CONSOLE_DIST);
    try {
      await body({ t, broker, page, ui: new Ui(page) });
      assert.deepEqual(faults, []);
    } catch (error) {
      t.diagnostic([page.url(), ...faults, await page.locator("body").ariaSnapshot()].join("\n"));
      throw error;
    } finally {
      await page.close();
    }
  });
}
