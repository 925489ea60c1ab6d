// Installs the build tools, type-checks the SDK and builds it into dist/. It writes nothing if these are up to date.
// `npm pack` runs this on users' machines, so it may depend only on Node, npm and the files in this directory.

import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

const INSTALLED = "node_modules/.installed";
const BUILT = "node_modules/.built";

/** @type {(command: string, ...args: string[]) => void} */
function run(command, ...args) {
  // Standard output is reserved for `npm pack`, which prints the tarball's name there.
  const { error, status } = spawnSync(command, args, { stdio: ["ignore", process.stderr, process.stderr] });
  if (error) throw error;
  if (status !== 0) process.exit(status ?? 1);
}

/** @type {(directory: string) => string[]} */
function filesIn(directory) {
  return readdirSync(directory, { withFileTypes: true }).flatMap((entry) => {
    const path = `${directory}/${entry.name}`;
    return entry.isDirectory() ? filesIn(path) : [path];
  });
}

/** @type {(files: string[]) => string} */
function digest(files) {
  const hash = createHash("sha256");
  for (const file of files.toSorted()) {
    hash.update(`\0${file}\0`);
    hash.update(readFileSync(file));
  }
  return hash.digest("hex");
}

/** @type {(stamp: string, expected: string) => boolean} */
function matches(stamp, expected) {
  return existsSync(stamp) && readFileSync(stamp, "utf8") === expected;
}

process.chdir(fileURLToPath(new URL(".", import.meta.url)));

const tools = digest(["package-lock.json"]);
if (!matches(INSTALLED, tools)) {
  // The environment carries NODE_ENV and the flags of `npm pack`, which must not keep the tools from being installed.
  const overrides = ["--prefix=.", "--include=dev", "--include=optional", "--no-dry-run", "--no-json"];
  run("npm", "ci", ...overrides, "--loglevel=error", "--ignore-scripts", "--no-audit", "--no-fund");
  writeFileSync(INSTALLED, tools);
}

const sources = digest([...filesIn("src"), "build.mjs", "bundle.mjs", "tsconfig.json"]);
if (!matches(BUILT, sources) || !existsSync("dist/index.mjs")) {
  rmSync(BUILT, { force: true });
  rmSync("dist", { recursive: true, force: true });
  run(process.execPath, "node_modules/typescript/bin/tsc");
  run(process.execPath, "bundle.mjs");
  writeFileSync(BUILT, sources);
}
