// The packed tarball, installed outside the checkout.

import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { EXAMPLES, FRAMEWORK_EXAMPLES, MANUAL, saveExamples } from "./manual";
import { all, atEnd, BROKER, Broker, directory, PACKAGE, reservePort, run, until } from "./support";

async function install(t: TestContext): Promise<string> {
  const project = directory(t);
  const npm = (...args: string[]) => run("npm", [...args, "--offline", "--silent", "--cache", join(project, "cache")], project);
  writeFileSync(join(project, "package.json"), '{ "type": "module" }');
  const tarball = (await npm("pack", PACKAGE)).trim();
  await npm("install", "--no-audit", "--no-fund", `./${tarball}`);
  mkdirSync(join(project, "node_modules/@types"));
  for (const name of ["express", "@types/express", "@types/node"]) {
    symlinkSync(join(PACKAGE, "node_modules", name), join(project, "node_modules", name));
  }
  return project;
}

const BOTH_WAYS = `
import assert = require("node:assert/strict");
import required = require("hqueue-sdk");

import("hqueue-sdk").then((imported) => {
  assert.deepEqual({ ...imported }, { ...required });
  const error: required.Busy = new imported.Busy("later");
  console.log(error instanceof required.Busy, Object.keys(imported).join(" "));
});
`;

test("the package works outside the checkout", async (t) => {
  const project = await install(t);
  const examples = [...EXAMPLES.keys()].filter((name) => !FRAMEWORK_EXAMPLES.includes(name));
  assert.deepEqual(examples, ["tasks.ts", "sign-up.ts", "worker.ts", "admin.ts", "tasks.test.ts", "broker.test.ts", "server.ts", "orders.ts"]);
  saveExamples(project, examples);
  const bulk = /`(tasks\.enqueueMany\(.*?)`/.exec(MANUAL)?.[1];
  const mails = 'const mails = ["ann", "bob"].map((name) => ({ to: `${name}@example.com`, subject: "News" }));';
  writeFileSync(join(project, "newsletter.ts"), `import { sendMail, tasks } from "./tasks.js";\n${mails}\nconsole.log(await ${bulk});`);
  writeFileSync(join(project, "both-ways.cts"), BOTH_WAYS);
  const flags = ["--strict", "--skipLibCheck", "--module", "nodenext", "--target", "es2022", "--lib", "es2022"];
  await run(join(PACKAGE, "node_modules/.bin/tsc"), [...flags, ...examples, "newsletter.ts", "both-ways.cts"], project);
  const broker = await Broker.start(t);
  const start = (file: string, env?: Record<string, string>) => broker.node(join(project, file), env);

  await t.test("import and require give the same classes", async () => {
    assert.equal(await start("both-ways.cjs").succeeds(), "true Busy Client EnqueueManyError HQueueError Reject Tasks connect\n");
  });

  await t.test("the manual's examples of messages", async () => {
    const worker = start("orders.js");
    await worker.prints("billed { order: 17 }");
    worker.process.kill("SIGTERM");
    assert.equal(await worker.succeeds(), 'customer-42 {"order":17}\nbilled { order: 17 }\n');
    assert.equal((await all(broker.client().queue("orders").scan({ topics: ["viewed"] }))).length, 1000);
    assert.equal(worker.errors, "");
  });

  await t.test("the manual's example of a test broker", async () => {
    assert.match(await start("broker.test.js", { HQUEUE_BIN: BROKER }).succeeds(), /pass 1/);
  });

  await t.test("the manual's example of managing jobs", async () => {
    assert.equal(await start("admin.js").succeeds(), "2 true\nbacking up shop\nskipped duplicate\n");
  });

  await t.test("the manual's examples of tasks", async () => {
    assert.match(await start("tasks.test.js", { HQUEUE_CONNECT: "not an address" }).succeeds(), /pass 2/);
    const port = reservePort(t);
    const server = start("server.js", { PORT: String(port) });
    const ask = (path: string, method = "GET") => fetch(`http://127.0.0.1:${port}${path}`, { method, headers: { connection: "close" } });
    await until("the health check", async () => (await ask("/health").catch(() => undefined))?.ok);
    assert.equal((await ask("/accounts/ann@example.com", "POST")).status, 201);
    await server.prints("Welcome to ann@example.com, attempt 1");
    assert.equal(await start("newsletter.js").succeeds(), "2\n");
    await server.prints("News to bob@example.com");
    server.process.kill("SIGTERM");
    await server.succeeds();
    assert.equal(server.errors, "");
  });

  await t.test("the manual's worker drains on a signal", async () => {
    const worker = start("worker.js");
    await start("sign-up.js").succeeds();
    await worker.prints("Welcome to ann@example.com, attempt 1");
    worker.process.kill("SIGTERM");
    await worker.succeeds();
    assert.equal(worker.errors, "");
  });

  await t.test("the manual's service drains while a request is still open", async (inner) => {
    const port = reservePort(inner);
    const server = start("server.js", { PORT: String(port) });
    const ask = () => fetch(`http://127.0.0.1:${port}/health`, { headers: { connection: "close" } });
    const health = async () => (await ask().catch(() => undefined))?.ok;
    await until("the health check", health);
    const slow = connect(port, "127.0.0.1");
    atEnd(inner, () => slow.destroy());
    await new Promise((resolve) => slow.write("POST /accounts/late@example.com HTTP/1.1\r\nHost: shop\r\n", resolve));
    // An answer on a later connection shows that the server has read this start of a request.
    await until("the health check", health);
    server.process.kill("SIGTERM");
    await until("the worker's end", async () => {
      const { subscriptions } = JSON.parse(await broker.run("status", "jobs", "--format", "json"));
      return subscriptions[0].endpoints.length === 0;
    });
    slow.write("Connection: close\r\n\r\n");
    assert.match(String(await once(slow, "data")), /201 Created/);
    assert.doesNotMatch(await server.succeeds(), /late@example.com/);
    assert.equal(server.errors, "");
  });
});
