// Writes the JavaScript in dist/: one CommonJS implementation, and an ES module that re-exports it, so that both have the same classes.

import { writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";

const common = { absWorkingDir: fileURLToPath(new URL(".", import.meta.url)), bundle: true, platform: "node", target: "node26" };

// An application that is bundled into an ES module has no `require`. Built-in modules do not need it.
const builtins = {
  name: "builtins",
  setup(bundler) {
    bundler.onResolve({ filter: /^node:/, namespace: "file" }, ({ path }) => ({ path, namespace: "builtin" }));
    bundler.onResolve({ filter: /^node:/, namespace: "builtin" }, ({ path }) => ({ path, external: true }));
    bundler.onLoad({ filter: /^/, namespace: "builtin" }, ({ path }) => ({
      contents: `module.exports = process.getBuiltinModule?.("${path}") ?? require("${path}");`,
    }));
  },
};

const thread = await build({ ...common, entryPoints: ["src/worker/thread.ts"], write: false });
const define = { THREAD_SOURCE: JSON.stringify(thread.outputFiles[0].text) };
await build({ ...common, entryPoints: ["src/index.ts"], outfile: "dist/index.js", define, plugins: [builtins] });
await build({ ...common, entryPoints: ["src/testing/index.ts"], outfile: "dist/testing/index.js", plugins: [builtins] });

const names = Object.keys(createRequire(import.meta.url)("./dist/index.js")).join(", ");
writeFileSync(new URL("dist/index.mjs", import.meta.url), `export { ${names} } from "./index.js";\n`);
writeFileSync(new URL("dist/index.d.mts", import.meta.url), 'export * from "./index.js";\n');
