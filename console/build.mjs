// Writes dist/, which the broker embeds. With --check, only verifies that dist/ matches the source.
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { bundle } from "./bundle.mjs";

const dist = new URL("dist/", import.meta.url);
for (const [name, content] of await bundle()) {
  const file = new URL(name, dist);
  // Rewriting an unchanged file would make Cargo rebuild the broker.
  if (existsSync(file) && readFileSync(file, "utf8") === content) continue;
  if (process.argv.includes("--check")) {
    console.error(`console/dist/${name} is out of date: run "npm run build" in console/ and commit the result`);
    process.exitCode = 1;
  } else {
    mkdirSync(dist, { recursive: true });
    writeFileSync(file, content);
  }
}
