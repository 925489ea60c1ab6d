import { mock, test } from "node:test";
import declare from "./scenario.cjs";

declare({ test, load: (name) => import(name), fake: () => mock.timers.enable(), restore: () => mock.timers.reset() });
