// On Bun and Deno, the clock of each thread starts with that thread. This imitates a worker that starts there after an hour.

const real = process.hrtime;
function hrtime(): [number, number] {
  const [seconds, nanoseconds] = real();
  return [seconds + 3600, nanoseconds];
}
process.hrtime = Object.assign(hrtime, real);

// The SDK picks its clock when it is loaded.
const { Tasks } = await import("hqueue-sdk");
const tasks = new Tasks("jobs");
const stop = new AbortController();
await tasks.task("stop", () => stop.abort()).enqueue();
await tasks.run({ signal: stop.signal });
console.log("ran");

export {};
