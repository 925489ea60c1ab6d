import assert from "node:assert/strict";
import { consoleTest } from "./support/browser.mjs";
import { FAST_RETRIES, startWebhook } from "./support/webhook.mjs";

const SECURED = { principals: { viewer: "monitor:orders", shop: "produce:orders" } };

consoleTest(
  "a read-only login sees state, but no payloads and no actions",
  async ({ broker, page, ui }) => {
    await broker.createQueue("orders");
    await broker.createQueue("payroll");
    await broker.subscribe("orders", "billing");
    const { ids } = await broker.publish("orders", ["confidential"]);
    await broker.publish("orders", ["confidential"], { delay: "1h" });

    await ui.open("/queues/orders/subscribers/billing");
    await ui.signIn("mistyped");
    await ui.sees("This token is not valid.");
    await ui.signIn(broker.tokens.viewer);
    await ui.seesTitle("billing");
    await page.reload();
    await ui.sees("viewer (read-only)");
    await ui.seesStat("Lag", "1");

    for (const [path, text] of [
      ["/queues/orders/subscribers/billing/dead-letters", "Message content is hidden"],
      ["/queues/orders/settings", "Size limit"],
      ["/queues/orders/messages", "Message content is hidden"],
      ["/queues/orders/delayed", "Due in"],
      ["/queues/orders/subscribers", "billing"],
      [`/queues/orders/partitions/0/messages/${ids[0]}`, "Delivery to billing"],
      ["/subscribers", "billing"],
      ["/queues/payroll", "Not permitted"],
      ["/", "Needs attention"],
    ]) {
      await ui.open(path);
      await ui.sees(text);
      assert.deepEqual(await page.locator("main button:not(th button, .incident button)").allTextContents(), [], path);
      assert.doesNotMatch(await page.content(), /confidential/);
    }
    await ui.seesNames(["orders"]);

    await broker.post("/queues/orders/subscribers/billing/seek", { position: "latest" });
    await ui.sees("No problems in the queues that you may monitor.");

    broker.revoke("viewer");
    await ui.sees("Your token is no longer valid.");
  },
  SECURED,
);

consoleTest(
  "a login whose grant matches no queue is told that nothing is checked",
  async ({ broker, page, ui }) => {
    await broker.createQueue("payroll");
    await ui.open("/");
    await ui.signIn(broker.tokens.viewer);
    await ui.sees("no queue is checked");
    assert.doesNotMatch(await page.content(), /No problems/);
  },
  SECURED,
);

consoleTest(
  "a producer's login can publish, and signing out forgets the token",
  async ({ broker, page, ui }) => {
    await broker.createQueue("orders");
    await ui.open("/");
    await ui.signIn(broker.tokens.shop);
    await ui.follow("orders");
    await ui.click("Publish message");
    await ui.submit("Publish", { Topic: "t", Value: "hello" });
    await ui.click("Sign out");
    await page.reload();
    await ui.signIn(broker.tokens.admin);
    await ui.follow("Messages");
    await ui.seesMessages(["hello"]);
  },
  SECURED,
);

consoleTest(
  "a read-only login sees what is blocked, but no keys, responses or other queues",
  async ({ t, broker, page, ui }) => {
    const webhook = await startWebhook(t, () => true);
    const options = { ...FAST_RETRIES, ordering: "key", "on-poison": "block" };
    for (const queue of ["orders", "payroll"]) {
      await broker.createQueue(queue);
      await broker.subscribe(queue, `${queue}-reader`, { addresses: [webhook.url], options });
    }
    await broker.publish("orders", ["confidential"], { key: "confidential" });
    await ui.open("/subscribers");
    await ui.signIn(broker.tokens.viewer);
    await ui.seesNames(["orders-reader"]);
    assert.equal(await page.getByRole("checkbox").count(), 0);
    await ui.follow("orders-reader");
    await ui.sees("Blocked partitions");
    await ui.sees("failing", ui.row("(hidden)"));
    assert.doesNotMatch(await page.content(), /confidential|Skip message/);
    const [blocked] = (await broker.get("/queues/orders/subscribers/orders-reader")).blocked_partitions;
    assert.match(blocked.cause, /confidential/);

    await ui.follow(/^Jobs$/);
    await ui.sees("blocked", page.getByRole("region", { name: "Waiting" }));
    assert.doesNotMatch(await page.content(), /confidential/);
    await ui.open("/queues/orders");
    await ui.findJob(blocked.id);
    await ui.sees("blocked", page.getByRole("region", { name: "Delivery to orders-reader" }));
    assert.equal(await page.locator("main button").count(), 0);
    assert.doesNotMatch(await page.content(), /confidential/);
  },
  SECURED,
);
