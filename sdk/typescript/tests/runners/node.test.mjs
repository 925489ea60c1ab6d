import { mock, test } from "node:test";
import declare from "./scenario.cjs";

declare({
  test,
  load: (name) => import(name),
  fake: () => mock.timers.enable(),
  advance: (ms) => mock.timers.tick(ms),
  restore: () => mock.timers.reset(),
});
