// The test broker, and where it looks for the binary.

import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync, mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { createConnection } from "node:net";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { connect } from "hqueue-sdk";
import { Broker } from "hqueue-sdk/testing";
import { BROKER, directory, PACKAGE, run, until } from "./support";

const PROGRAM = `
require("hqueue-sdk/testing").Broker.start({ binary: process.argv[2] }).then((broker) => console.log(broker.url));
`;
const INSTALLED = `return ${JSON.stringify(BROKER)};`;
const NO_PLATFORM = 'throw new Error("no package for this platform");';

/** Creates a project. With the body of `binaryPath`, it also has a package hqueue-server, whose launcher always fails. */
function project(t: TestContext, binaryPath?: string): string {
  const root = directory(t);
  mkdirSync(join(root, "node_modules/.bin"), { recursive: true });
  symlinkSync(PACKAGE, join(root, "node_modules/hqueue-sdk"));
  writeFileSync(join(root, "main.cjs"), PROGRAM);
  if (binaryPath) {
    const server = join(root, "node_modules/hqueue-server");
    mkdirSync(server);
    writeFileSync(join(server, "index.js"), `exports.binaryPath = () => { ${binaryPath} };`);
    writeFileSync(join(server, "launcher"), "#!/bin/sh\nexit 1\n", { mode: 0o755 });
    symlinkSync(join(server, "launcher"), join(root, "node_modules/.bin/hqueue"));
  }
  return root;
}

function start(root: string, { env = [] as string[], args = [] as string[], cwd = root } = {}): Promise<string> {
  return run("env", ["-i", `TMPDIR=${root}`, ...env, process.execPath, join(root, "main.cjs"), ...args], cwd);
}

test("a killed broker comes back with its address and data", async (t) => {
  const broker = await Broker.start({ binary: BROKER });
  t.after(() => broker.close());
  const { url } = broker;
  await broker.run("create", "orders");
  await broker.kill();
  await assert.rejects(connect(url), { code: "NETWORK" });
  await broker.restart();
  assert.equal(broker.url, url);
  await assert.rejects(broker.run("create", "orders"), /exists/);
  await broker.close();
  assert.ok(!existsSync(broker.directory));
});

test("a killed broker keeps its port and refuses connections", { skip: process.platform !== "linux" }, async (t) => {
  const broker = await Broker.start({ binary: BROKER });
  t.after(() => broker.close());
  const { port } = new URL(broker.url);
  // Every TCP socket of Node.js has SO_REUSEADDR, and so could share the port.
  const bind = `import socket; socket.socket().bind(("127.0.0.1", ${port}))`;
  await broker.kill();
  await assert.rejects(run("python3", ["-c", bind]), /Address already in use/);
  await assert.rejects(once(createConnection(Number(port), "127.0.0.1"), "connect"), { code: "ECONNREFUSED" });
  await broker.restart();
  await (await connect(broker.url)).close();
});

test("a failed start reports the broker's output", async () => {
  await assert.rejects(Broker.start({ binary: BROKER, flags: ["--no-such-flag"] }), /did not start.*--no-such-flag/s);
});

test("a broker that is not closed ends with the process", async (t) => {
  const url = (await start(project(t, INSTALLED))).trim();
  await until("the broker's end", () => connect(url).then((client) => client.close(), () => true));
});

test("the project's package is found from the script or from the working directory", async (t) => {
  await start(project(t, INSTALLED), { cwd: directory(t) });
  await start(project(t), { cwd: project(t, INSTALLED) });
});

test("the launcher is bypassed under npm test", async (t) => {
  const root = project(t, INSTALLED);
  const bin = join(root, "node_modules/.bin");
  await start(root, { env: [`PATH=${bin}`] });
});

test("the order is the option, HQUEUE_BIN, the package and the PATH", async (t) => {
  const broken = project(t, NO_PLATFORM);
  const bin = directory(t);
  symlinkSync(BROKER, join(bin, "hqueue"));
  await start(broken, { env: ["HQUEUE_BIN=missing"], args: [BROKER] });
  await start(broken, { env: [`HQUEUE_BIN=${BROKER}`] });
  await assert.rejects(start(broken, { env: [`PATH=${bin}`] }), /no package for this platform/);
  await start(project(t), { env: [`PATH=${bin}`] });
});

test("a missing binary is reported with how to install it", async (t) => {
  await assert.rejects(start(project(t)), /not on the PATH.*docs\/install\.md/);
  await assert.rejects(start(project(t, INSTALLED), { env: ["HQUEUE_BIN=missing"] }), /missing is not an executable.*docs\/install\.md/);
});
