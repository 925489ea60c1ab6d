// The adapter's `tasks` command.

import { readFileSync } from "node:fs";
import { type DeclaredTask, EnqueueManyError, type EnqueueOptions, HQueueError, type Job, type TaskContext, Tasks } from "hqueue-sdk";
import { code, exit, fatal, headersOf, input, pairs, runScript, say } from "./events";
import { managingCalls } from "./managing";

interface Arguments {
  script?: unknown;
  number?: unknown;
}

const logger = {
  warn: (text: string) => console.error(`WARNING ${text}`),
  error: (text: string) => console.error(`ERROR ${text}`),
};

const fakeTransaction = {
  async query(text: string, values: (string | null)[]): Promise<void> {
    say("statement", text.replaceAll(/\s+/g, " "));
    for (const value of values) if (value !== null) say("parameter", value);
  },
};

const transactions: Record<string, EnqueueOptions["transaction"]> = {
  fake: Object.assign({ readyForQuery: true, getTransactionStatus: () => "T" }, fakeTransaction),
  autocommit: {
    // Outside a transaction, PostgreSQL forgets a local setting at once, and a statement that depends on it fails.
    async query(text, values) {
      if (text.includes("current_setting")) throw Object.assign(new Error("invalid input syntax"), { code: "22P02" });
      if (!text.includes("set_config")) await fakeTransaction.query(text, values);
    },
  },
};

function optionalNumber(text: string | undefined): number | undefined {
  return text === undefined ? undefined : Number(text);
}

function handle(args: Arguments, context: TaskContext): Promise<void> {
  const { script = context.message.topic } = args;
  if (typeof script !== "string") throw new TypeError("the script is not a string");
  return runScript(script, context.message, context);
}

function declare(tasks: Tasks, declaration: string): DeclaredTask<Arguments> {
  const [name, ...words] = declaration.split(",");
  const unique = words.includes("unique");
  if (words.includes("enqueue-only")) return tasks.declare<Arguments>(name, { unique });
  const given = Object.fromEntries(pairs(words));
  const options = {
    unique,
    attempts: optionalNumber(given.attempts),
    retryMinMs: optionalNumber(given["retry-min"]),
    retryMaxMs: optionalNumber(given["retry-max"]),
    timeoutMs: optionalNumber(given.timeout),
    expiresMs: optionalNumber(given.expires),
    slots: optionalNumber(given.slots),
    missed: given.missed as "run" | "skip" | undefined,
    everyMs: optionalNumber(given.every),
  };
  if (words.includes("untyped")) return tasks.task(name, (args: Arguments) => say("number", String(args.number)), options);
  return tasks.task(name, handle, options);
}

function enqueueOptions(words: string[]): EnqueueOptions {
  const given = Object.fromEntries(pairs(words));
  return {
    key: given.key,
    name: given.name,
    delayMs: optionalNumber(given.delay),
    everyMs: optionalNumber(given.every),
    ifPending: given["if-pending"] as EnqueueOptions["ifPending"],
    headers: headersOf(words),
    idempotencyKey: given.idempotency,
    unique: given.unique === undefined ? undefined : given.unique === "true",
    transaction: transactions[given.transaction],
  };
}

function linesOf(file: string): string[][] {
  const lines = readFileSync(file, "utf8").split("\n");
  return lines.filter(Boolean).map((line) => line.split(" "));
}

function failure(error: unknown, maybeStored = error instanceof HQueueError && error.maybeStored): string {
  return maybeStored ? `${code(error)} maybe` : code(error);
}

function reportFailures(error: unknown): never {
  if (error instanceof EnqueueManyError) {
    say("taken", error.taken);
    for (const each of error.failures) say("failed", each.index, failure(each.error, each.maybeStored));
  }
  throw error;
}

export async function serveTasks(queue: string, declarations: string[]): Promise<void> {
  const { RETRY_MS, DEDUP_MS } = process.env;
  const tasks = new Tasks(queue, { logger, timeoutMs: optionalNumber(RETRY_MS), dedupWindowMs: optionalNumber(DEDUP_MS) });
  const declared = Object.fromEntries(declarations.map((each) => declare(tasks, each)).map((task) => [task.name, task]));
  const enqueue = ([task, script, ...words]: string[]) => declared[task].enqueue({ script }, enqueueOptions(words));
  const jobOf = ([task, script, ...words]: string[]) => declared[task].job({ script }, enqueueOptions(words));
  async function* withCancels(lines: string[][]): AsyncGenerator<Job> {
    for (const words of lines) {
      if (words[0] === "cancel") say("cancelled", String(await tasks.cancel({ name: words[1] })));
      else yield jobOf(words);
    }
  }
  function* lazily(lines: string[][]): Generator<Job> {
    for (const words of lines) yield jobOf(words);
  }
  function jobsOf(file: string): Iterable<Job> | AsyncIterable<Job> {
    const lines = linesOf(file);
    if (lines.some(([first]) => first === "cancel")) return withCancels(lines);
    return lines.flat().some((word) => word.startsWith("name=")) ? lines.map(jobOf) : lazily(lines);
  }
  const calls: Record<string, (...words: string[]) => Promise<string | void> | void> = {
    enqueue: async (...words) => ((await enqueue(words)).duplicate ? "duplicate" : undefined),
    "enqueue-id": async (...words) => (await enqueue(words)).jobId ?? "-",
    ...managingCalls(tasks),
    async together(file) {
      await Promise.all(linesOf(file).map((words, index) => enqueue(words).catch((error) => say("failed", index, failure(error)))));
    },
    "in-order": (file) => calls.together(file),
    record: () => void tasks.record(),
    many: (file) => tasks.enqueueMany(jobsOf(file)).then(String, reportFailures),
    cancel: async (name, key) => String(await tasks.cancel({ name, key })),
    work(concurrency, ...words) {
      const { hung, ...options } = Object.fromEntries(pairs(words));
      const supervision = hung === "end" ? { stopOnHang: true, drainTimeoutMs: 1000 } : {};
      tasks.run({ concurrency: Number(concurrency), options, ...supervision }).catch(fatal);
    },
  };
  for await (const [call, ...words] of input()) {
    try {
      const result = await calls[call](...words);
      say("return", ...(result ? [result] : []));
    } catch (error) {
      console.error(String(error));
      const isTimeout = call === "wait" && error instanceof HQueueError && error.code === "TIMEOUT";
      if (isTimeout) say("raise", "TIMEOUT");
      else say("raise", call === "enqueue" ? failure(error) : code(error));
    }
  }
  await tasks.close();
  say("closed");
  // A scripted handler that hangs would keep the process alive.
  exit(0);
}
