// The TypeScript SDK's conformance adapter. ../README.md specifies it.

import { once } from "node:events";
import { connect, type Queue } from "hqueue-sdk";
import { serveCalls } from "./calls";
import { code, exit, fatal, handle, headersOf, input, pairs, report, say } from "./events";
import { serveTasks } from "./tasks";

function keyOf(word: string): string | undefined {
  return word === "-" ? undefined : word;
}

async function put(queue: Queue): Promise<void> {
  for await (const [topic, key, value, ...words] of input()) {
    const { idempotency, delay } = Object.fromEntries(pairs(words));
    const headers = headersOf(words);
    try {
      const receipt = await queue.put(topic, value, { key: keyOf(key), headers, idempotencyKey: idempotency, delayMs: Number(delay ?? 0) });
      say(receipt.duplicate ? "duplicate" : "ok", value, receipt.partition, receipt.id);
    } catch (error) {
      console.error(String(error));
      say("error", value, code(error));
    }
  }
}

async function produce(queue: Queue): Promise<void> {
  const producer = queue.producer();
  for await (const [topic, key, value] of input()) report(value, await producer.send(topic, value, { key: keyOf(key) }));
  await producer.close().catch((error) => console.error(String(error)));
}

async function scan(queue: Queue): Promise<void> {
  for await (const message of queue.scan()) say("message", message.text(), message.partition, message.id, message.topic, message.key);
}

async function listen(queue: Queue, subscriber: string, concurrency: string): Promise<void> {
  const worker = await queue.subscribe(subscriber, handle, { start: "earliest", concurrency: Number(concurrency) });
  say("ready");
  await once(process.stdin.resume(), "end");
  await worker.close().catch((error) => console.error(String(error)));
  say("closed");
  // A scripted handler that hangs would keep the process alive.
  exit(0);
}

async function main([command, queue, ...words]: string[]): Promise<void> {
  if (command === "calls") return serveCalls();
  if (command === "tasks") return serveTasks(queue, words);
  const commands: Record<string, (queue: Queue, ...words: string[]) => Promise<void>> = { put, produce, scan, listen };
  const client = await connect();
  await commands[command](client.queue(queue), ...words);
  await client.close();
}

main(process.argv.slice(2)).catch(fatal);
