import assert from "node:assert/strict";
import { eventually } from "./wait.mjs";

/** Finds things by role and label, as a user does. Every check waits for its condition. */
export class Ui {
  #page;

  constructor(page) {
    this.#page = page;
    this.dialog = page.getByRole("dialog");
  }

  open = (path) => this.#page.goto(`/#${path}`);
  button = (name, scope = this.#page) => scope.getByRole("button", { name, exact: true });
  click = (name, scope) => this.button(name, scope).click();
  follow = (name) => this.#page.getByRole("main").getByRole("link", { name }).click();
  select = (name) => this.#page.getByRole("checkbox", { name }).check();
  row = (hasText) => this.#page.getByRole("row").filter({ hasText });
  task = (hasText) => this.#page.locator("tr.expandable").filter({ hasText });
  sees = (text, scope = this.#page) => scope.getByText(text).first().waitFor();
  seesTitle = (name) => this.#page.getByRole("heading", { level: 1, name }).waitFor();
  seesState = (state) => this.#seesAll(".page-header .badge", [state]);
  seesStat = (label, value) => this.#seesAll(`.stat[aria-label="${label}"] strong`, [value]);
  seesMessages = (values) => this.#seesAll("td.fill", values);
  seesNames = (names) => this.#seesAll("td .name", names);
  seesJobStates = (states) => this.#seesAll("td .badge", states);
  seesTabs = (names) =>
    eventually(async () => {
      const tabs = await this.#page
        .getByRole("navigation", { name: "Sections", exact: true })
        .getByRole("link")
        .allTextContents();
      assert.deepEqual(
        tabs.map((tab) => tab.replace(/[\d ]+$/, "")),
        names,
      );
    });
  seesValue = (value) => this.#seesAll("pre", [value]);

  async fill(fields, scope = this.dialog) {
    for (const [label, value] of Object.entries(fields)) {
      const field = scope.getByLabel(label, { exact: true });
      if (await field.evaluate((element) => element.matches("select"))) await field.selectOption(value);
      else await field.fill(value);
    }
  }

  async signIn(token) {
    await this.fill({ Token: token }, this.#page);
    await this.click("Sign in");
  }

  async findJob(text) {
    const field = this.#page.getByRole("searchbox", { name: "Find a job" });
    await field.fill(text);
    await field.press("Enter");
  }

  /** Submits the dialog, which must close. */
  async submit(action, fields = {}) {
    await this.fill(fields);
    await this.click(action, this.dialog);
    await this.dialog.waitFor({ state: "detached" });
  }

  /** Submits the dialog, which must stay open with an error or a preview. */
  async attempt(action, fields, response) {
    await this.fill(fields);
    await this.click(action, this.dialog);
    await this.sees(response, this.dialog.getByRole("alert"));
  }

  /** Checks the cells of a task's row, by the titles of their columns. */
  seesTask(name, expected) {
    return eventually(async () => {
      const titles = await this.#page.getByRole("region", { name: "Tasks" }).locator("th").allTextContents();
      const cells = await this.task(name).locator("td").allTextContents();
      const shown = Object.keys(expected).map((title) => [title, cells[titles.indexOf(title)]]);
      assert.deepEqual(Object.fromEntries(shown), expected);
    });
  }

  #seesAll(selector, texts) {
    return eventually(async () => assert.deepEqual(await this.#page.locator(selector).allTextContents(), texts));
  }
}

export const numbered = (prefix, length) => Array.from({ length }, (_, i) => prefix + String(i).padStart(2, "0"));
