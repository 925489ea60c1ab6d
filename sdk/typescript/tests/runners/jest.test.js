/* global jest, test */

require("./scenario.cjs")({
  test,
  load: (name) => require(name),
  fake: () => jest.useFakeTimers(),
  advance: (ms) => jest.advanceTimersByTimeAsync(ms),
  restore: () => jest.useRealTimers(),
});
