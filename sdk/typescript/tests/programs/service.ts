// An Express service that sends events with a producer and handles them with a worker. The event `slow` runs until after SIGTERM.

import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import express from "express";
import { connect } from "hqueue-sdk";

const client = await connect();
const events = await client.ensureQueue("events");
const producer = events.producer();
const worker = await events.subscribe(
  "counter",
  async (message, { signal, stopping }) => {
    console.log("begin", message.text());
    if (message.text() !== "slow") return;
    await once(stopping, "abort");
    // A launcher such as npm forwards a signal that the whole process group has already received.
    process.kill(process.pid, "SIGTERM");
    await sleep(300, undefined, { signal });
    await producer.send("ignored", "sent while draining");
  },
  { start: "earliest", topics: ["event"] },
);

const app = express();
app.post("/events/:value", async (request, response) => {
  const { receipt } = await producer.send("event", request.params.value, { key: request.params.value });
  response.json(await receipt);
});
app.get("/health", (_request, response) => {
  response.send(worker.state);
});
const server = app.listen(Number(process.env.PORT), "127.0.0.1", () => console.log("listening"));
process.on("SIGTERM", () => server.close(() => client.close()));
