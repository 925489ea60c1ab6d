// The adapter's `calls` command.

import { type CallOptions, Client, type Message, type Producer, type Worker } from "hqueue-sdk";
import { code, exit, handle, input, pairs, report, say, statusText } from "./events";

type Call = (...words: string[]) => Promise<string | void> | string | void;

function limit(ms: string | undefined): CallOptions {
  return { timeoutMs: ms === undefined ? undefined : Number(ms) };
}

function callsOf(client: Client): Record<string, Call> {
  const workers = new Map<string, Worker>();
  let producer: Producer;
  let reader: AsyncIterator<Message>;
  return {
    create: async (queue, partitions) => void (await client.ensureQueue(queue, { partitions: Number(partitions), ttlMs: 86_400_000 })),
    lag: async (queue, subscriber) => String((await client.queue(queue).lag(subscriber)).messages),
    put: async (queue, value) => (await client.queue(queue).put("t", value)).jobId,
    status: async (queue, jobId, subscriber) => statusText(await client.jobStatus(queue, jobId, { subscriber })),
    producer(queue, bytes) {
      producer = client.queue(queue).producer({ bufferBytes: bytes ? Number(bytes) : undefined });
    },
    send: async (value, ms) => report(value, await producer.send("t", value, limit(ms))),
    flush: (ms) => producer.flush(limit(ms)),
    close: (ms) => producer.close(limit(ms)),
    async subscribe(queue, name, ...words) {
      const { start, topic, concurrency, ordering } = Object.fromEntries(pairs(words));
      const worker = await client.queue(queue).subscribe(name, handle, {
        start,
        topics: topic ? [topic] : undefined,
        concurrency: concurrency ? Number(concurrency) : undefined,
        options: ordering ? { ordering } : undefined,
      });
      workers.set(name, worker);
    },
    state(name) {
      const worker = workers.get(name);
      return `${worker?.state} ${worker?.lastError ? code(worker.lastError) : "-"}`;
    },
    run: () => new Promise(() => process.once("SIGTERM", () => client.close().finally(() => exit(0)))),
    scanner(queue) {
      reader = client.queue(queue).scan();
    },
    async next() {
      const next = await reader.next();
      return next.done ? "-" : next.value.value.toString("utf8", 0, 32);
    },
  };
}

export async function serveCalls(): Promise<void> {
  const client = new Client({
    onError(error) {
      say("callback", code(error));
      throw new Error("the error callback fails on purpose");
    },
  });
  const calls = callsOf(client);
  const callers = new Map<string, Promise<void>>();
  for await (const [caller, call, ...words] of input()) {
    const outcome = Promise.resolve(callers.get(caller)).then(() => calls[call](...words));
    const said = outcome.then(
      (result) => say("return", caller, ...(result ? [result] : [])),
      (error) => say("raise", caller, code(error)),
    );
    callers.set(caller, said);
  }
  exit(0);
}
