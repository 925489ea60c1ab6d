// Packing a fresh clone on a machine without GNU tools, such as a Mac.

import assert from "node:assert/strict";
import { cpSync, symlinkSync } from "node:fs";
import { basename, join } from "node:path";
import { test } from "node:test";
import { directory, PACKAGE, run } from "./support";

test("npm pack needs only node, npm and sh", async (t) => {
  const copy = join(directory(t), "a clean copy");
  cpSync(PACKAGE, copy, { recursive: true, filter: (path) => !["node_modules", "dist", "tests"].includes(basename(path)) });
  const bin = directory(t);
  for (const name of ["node", "npm", "sh"]) {
    const path = await run("sh", ["-c", `command -v ${name}`]);
    symlinkSync(path.trim(), join(bin, name));
  }

  const output = await run("env", [`PATH=${bin}`, "NODE_ENV=production", "npm", "pack", "--json", "--prefer-offline", copy], directory(t));
  const files = JSON.parse(output)[0].files.map((file: { path: string }) => file.path);
  for (const extension of ["js", "mjs", "d.ts", "d.mts"]) {
    assert.ok(files.includes(`dist/index.${extension}`), output);
  }
});
