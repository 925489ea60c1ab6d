// The adapter's `tasks` command.

import { type DeclaredTask, type EnqueueOptions, type TaskContext, Tasks } from "hqueue-sdk";
import { code, exit, fatal, headersOf, input, pairs, runScript, say } from "./events";

interface Arguments {
  script?: unknown;
}

const logger = {
  warn: (text: string) => console.error(`WARNING ${text}`),
  error: (text: string) => console.error(`ERROR ${text}`),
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
  if (words.includes("enqueue-only")) return tasks.declare<Arguments>(name);
  const given = Object.fromEntries(pairs(words));
  const options = {
    attempts: optionalNumber(given.attempts),
    retryMinMs: optionalNumber(given["retry-min"]),
    retryMaxMs: optionalNumber(given["retry-max"]),
    timeoutMs: optionalNumber(given.timeout),
    expiresMs: optionalNumber(given.expires),
    missed: given.missed as "run" | "skip" | undefined,
    everyMs: optionalNumber(given.every),
  };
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
  };
}

export async function serveTasks(queue: string, declarations: string[]): Promise<void> {
  const tasks = new Tasks(queue, { logger });
  const declared = Object.fromEntries(declarations.map((each) => declare(tasks, each)).map((task) => [task.name, task]));
  const calls: Record<string, (...words: string[]) => Promise<string | void> | void> = {
    enqueue: async (task, script, ...words) => void (await declared[task].enqueue({ script }, enqueueOptions(words))),
    cancel: async (name, key) => String(await tasks.cancel({ name, key })),
    work(concurrency, ...words) {
      tasks.run({ concurrency: Number(concurrency), options: Object.fromEntries(pairs(words)) }).catch(fatal);
    },
  };
  for await (const [call, ...words] of input()) {
    try {
      const result = await calls[call](...words);
      say("return", ...(result ? [result] : []));
    } catch (error) {
      console.error(String(error));
      say("raise", code(error));
    }
  }
  await tasks.close();
  say("closed");
  // A scripted handler that hangs would keep the process alive.
  exit(0);
}
