// On Bun and Deno, the clock of each thread starts with that thread. This imitates a worker that starts there after an hour.

import { Tasks } from "hqueue-sdk";

const { hrtime } = process;
function ahead(): [number, number] {
  const [seconds, nanoseconds] = hrtime();
  return [seconds + 3600, nanoseconds];
}
process.hrtime = Object.assign(ahead, hrtime);

const tasks = new Tasks("jobs");
const stop = new AbortController();
await tasks.task("stop", () => stop.abort()).enqueue();
await tasks.run({ signal: stop.signal });
console.log("ran");
