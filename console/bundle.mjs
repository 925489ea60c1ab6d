import { readFileSync } from "node:fs";
import { basename } from "node:path";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";

const root = new URL(".", import.meta.url);
const read = (path) => readFileSync(new URL(path, root), "utf8");
const notice = (name) => `/*! ${name}\n\n${read(`node_modules/${name}/LICENSE`).trim()}\n*/`;

/** Builds the console in memory and returns a map from file name to content. */
export async function bundle() {
  const dependencies = Object.keys(JSON.parse(read("package.json")).dependencies);
  const { outputFiles } = await build({
    absWorkingDir: fileURLToPath(root),
    entryPoints: { app: "src/main.tsx" },
    outdir: "dist",
    bundle: true,
    minify: true,
    target: "es2022",
    banner: { js: dependencies.map(notice).join("\n"), css: notice("uplot") },
    write: false,
  });
  return new Map([["index.html", read("src/index.html")], ...outputFiles.map((file) => [basename(file.path), file.text])]);
}
