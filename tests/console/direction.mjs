import assert from "node:assert/strict";
import { consoleTest } from "./support/browser.mjs";
import { eventually } from "./support/wait.mjs";
import { startWorker } from "./support/worker.mjs";

const OVERRIDE = "invoice\u202efdp.exe";
const SHOWN = "invoice<U+202E>fdp.exe";
const HEBREW = ["שגיאה", "בשמירה"];
const ARABIC = ["فشل", "الدفع"];

/** The parts, in the order in which the element displays them from left to right. */
const fromLeft = (locator, parts) =>
  locator.evaluate((element, parts) => {
    const left = (part) => {
      const nodes = document.createTreeWalker(element, NodeFilter.SHOW_TEXT);
      while (nodes.nextNode()) {
        const start = nodes.currentNode.data.indexOf(part);
        if (start < 0) continue;
        const range = new Range();
        range.setStart(nodes.currentNode, start);
        range.setEnd(nodes.currentNode, start + part.length);
        return range.getBoundingClientRect().left;
      }
      throw new Error(`${part} is missing`);
    };
    return parts.toSorted((a, b) => left(a) - left(b));
  }, parts);

consoleTest(
  "direction controls are shown by name, and right-to-left text reads from the right",
  async ({ t, broker, page, ui }) => {
    await broker.createQueue("q");
    await broker.subscribe("q", "s", { options: { ordering: "key", "max-attempts": "1" } });
    await startWorker(t, broker);
    const message = { topic: OVERRIDE, value: OVERRIDE, headers: { note: OVERRIDE } };
    const { ids } = await broker.post("/queues/q/messages", { key: OVERRIDE, messages: [message] });
    await broker.post("/queues/q/messages", { key: OVERRIDE, name: "reminder", delay: "1h", messages: [message] });
    const sentence = await broker.publish("q", [`a ${HEBREW[0]} Redis ${HEBREW[1]}: 37 left "${ARABIC.join(" ")}"`]);
    await eventually(async () => assert.equal((await broker.get("/queues/q/subscribers/s")).dead_letters, 2));
    const isRevealed = async (scope = page.getByRole("main")) => {
      await ui.sees(SHOWN, scope);
      // This covers the attributes and the title too. An input holds its exact value.
      assert.doesNotMatch((await page.content()).replace(/<input[^>]*>/g, ""), /\p{Bidi_Control}/u);
    };

    await ui.open(`/queues/q/messages?key=${encodeURIComponent(OVERRIDE)}`);
    await ui.seesMessages([SHOWN]);
    await isRevealed(page.getByRole("search"));
    await ui.open("/queues/q/delayed");
    await ui.click("Cancel");
    await isRevealed(ui.dialog);
    for (const tab of ["attempts", "dead-letters"]) {
      await ui.open(`/queues/q/subscribers/s/${tab}`);
      await ui.sees(tab === "attempts" ? "Endpoint or error" : "Value and error");
      await ui.click("Details", ui.row(SHOWN));
      await isRevealed(page.locator("pre"));
    }

    await ui.follow("Explain delivery");
    await ui.seesTitle(ids[0]);
    await ui.click("Redrive");
    // A failure after the dialog has closed becomes a toast. The broker escapes this error, so the test supplies one.
    const held = new Promise((resolve) => void page.route(/\/redrive/, resolve));
    await ui.click("Redrive", ui.dialog);
    await ui.click("Close", ui.dialog);
    await ui.dialog.waitFor({ state: "detached" });
    await (await held).fulfill({ json: { accepted: 0, failed: 1, more: false, error: OVERRIDE } });
    await isRevealed(page.getByRole("status"));

    await ui.open(`/queues/q/partitions/0/messages/${sentence.ids[0]}`);
    const expected = [HEBREW[1], "Redis", HEBREW[0], "37", "left", ARABIC[1], ARABIC[0]];
    assert.deepEqual(await fromLeft(page.getByRole("group", { name: "Value" }).filter({ hasText: "Redis" }), expected), expected);
  },
);
