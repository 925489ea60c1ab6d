/* global jest, test */

require("./scenario.cjs")({
  test,
  load: (name) => require(name),
  fake: () => jest.useFakeTimers(),
  restore: () => jest.useRealTimers(),
});
