// A worker whose handler blocks the event loop on the message `block`, until the file $GATE exists.

import { existsSync, writeSync } from "node:fs";
import { connect } from "hqueue-sdk";

async function main(): Promise<void> {
  const client = await connect();
  await client.queue("q").subscribe("s", (message) => {
    writeSync(1, `${message.text()} ${message.attempt}\n`);
    while (message.text() === "block" && !existsSync(process.env.GATE ?? "")) {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
    }
  });
  process.once("SIGTERM", () => client.close());
  writeSync(1, "ready\n");
}

void main();
