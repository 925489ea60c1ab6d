import js from "@eslint/js";
import globals from "globals";
import typescript from "typescript-eslint";

export default [
  js.configs.recommended,
  ...typescript.configs.recommended.map((config) => ({ ...config, files: ["**/*.ts", "**/*.tsx"] })),
  { languageOptions: { globals: { ...globals.node, ...globals.browser } } },
  {
    // An application's tests may fake these. The two exceptions run only on the SDK's own thread.
    files: ["sdk/typescript/src/**/*.ts"],
    ignores: ["sdk/typescript/src/worker/{driver,stream}.ts"],
    rules: {
      "no-restricted-globals": ["error", "setTimeout", "setInterval", "setImmediate", "queueMicrotask", "performance"],
      "no-restricted-properties": ["error", { object: "process", property: "nextTick" }, { object: "process", property: "hrtime" }],
    },
  },
];
