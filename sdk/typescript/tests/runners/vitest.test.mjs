import { createRequire } from "node:module";
import { test, vi } from "vitest";

const require = createRequire(import.meta.url);

require("./scenario.cjs")({
  test,
  load: require,
  fake: () => vi.useFakeTimers(),
  advance: (ms) => vi.advanceTimersByTimeAsync(ms),
  restore: () => vi.useRealTimers(),
});
