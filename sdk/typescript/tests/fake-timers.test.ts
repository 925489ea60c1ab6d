// The SDK under the fake timers of real test runners. The tests themselves are in tests/runners.

import assert from "node:assert/strict";
import { cpSync, symlinkSync } from "node:fs";
import { basename, join } from "node:path";
import { test, type TestContext } from "node:test";
import { BROKER, directory, PACKAGE, Program } from "./support";

const RUNNERS = join(PACKAGE, "tests/runners");

/** The SDK is copied into node_modules, because a runner would transform the code behind a link. */
function project(t: TestContext): string {
  const root = directory(t);
  cpSync(RUNNERS, root, { recursive: true, filter: (path) => basename(path) !== "node_modules" });
  for (const name of ["package.json", "dist"]) cpSync(join(PACKAGE, name), join(root, "node_modules/hqueue-sdk", name), { recursive: true });
  symlinkSync(join(RUNNERS, "node_modules/vitest"), join(root, "node_modules/vitest"));
  return root;
}

const COMMANDS: Record<string, (root: string) => string[]> = {
  Jest: (rootDir) => {
    const config = { rootDir, cacheDirectory: join(rootDir, "cache"), transform: {}, watchman: false, testRegex: "jest\\.test\\.js$" };
    return [join(RUNNERS, "node_modules/jest/bin/jest.js"), "--config", JSON.stringify(config), "--testTimeout=60000"];
  },
  Vitest: (root) => [join(RUNNERS, "node_modules/vitest/vitest.mjs"), "run", "--root", root, "--testTimeout=60000", "vitest.test.mjs"],
  "node:test": (root) => [join(root, "node.test.mjs")],
};

for (const [runner, command] of Object.entries(COMMANDS)) {
  for (const moment of ["before", "after"]) {
    test(`${runner} fakes the timers ${moment} the SDK is loaded`, async (t) => {
      const program = new Program(t, process.execPath, command(project(t)), { FAKE: moment, HQUEUE_BIN: BROKER, NO_COLOR: "1" });
      assert.match((await program.succeeds()) + program.errors, /1 passed|pass 1/);
    });
  }
}
