// The examples of docs/typescript.md, as the reader sees them.

import assert from "node:assert/strict";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { PACKAGE } from "./support";

export const MANUAL = readFileSync(join(PACKAGE, "../../docs/typescript.md"), "utf8");

/** Each example, by the file name in its first line. */
export const EXAMPLES = new Map([...MANUAL.matchAll(/^```ts\n(\/\/ (\S+)\n.*?)^```$/gms)].map(([, code, name]) => [name, code]));

/** Those that frameworks.test.ts runs. package.test.ts runs all others. */
export const FRAMEWORK_EXAMPLES = ["src/jobs.ts", "src/main.ts", "checkout.ts", "app/accounts/route.ts"];

export function save(project: string, name: string, text: string): void {
  mkdirSync(dirname(join(project, name)), { recursive: true });
  writeFileSync(join(project, name), text);
}

export function saveExamples(project: string, names: readonly string[]): void {
  for (const name of names) save(project, name, EXAMPLES.get(name) ?? assert.fail(`the manual has no example ${name}`));
}
