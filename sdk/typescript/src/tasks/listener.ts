// Runs the task that a message names.

import { Busy, describe, Reject } from "../errors";
import { timestampOf } from "../id";
import type { Log } from "../log";
import type { Message } from "../message";
import type { Handler } from "../worker/runner";
import type { ScheduleOptions, TaskContext, TaskHook } from "./task";

export interface Definition {
  readonly attempts: number | undefined;
  readonly schedule: ScheduleOptions | undefined;
  run(args: object, context: TaskContext): unknown;
}

/** Keeps a new job from spinning between workers that do not know its task. */
const MIN_DEFER_MS = 1000;
/** Bounds how long a job waits once a worker that knows its task has started. */
const MAX_DEFER_MS = 30_000;

export function encodeArguments(task: string, args: unknown): string {
  const text = JSON.stringify(args ?? {}, (_name, value: unknown) => {
    // JSON would turn these into null or {} without a word.
    const isLost = (typeof value === "number" && !Number.isFinite(value)) || value instanceof Map || value instanceof Set;
    if (isLost || value instanceof Promise) throw new TypeError(`the arguments of task ${task} are not JSON: ${describe(value)}`);
    return value;
  }) as string | undefined;
  if (!text?.startsWith("{")) throw new TypeError(`the arguments of task ${task} must be an object`);
  return text;
}

function decodeArguments(message: Message): object {
  let args: unknown;
  try {
    args = message.json();
  } catch (cause) {
    throw new Reject("the value is not a JSON object", { cause });
  }
  if (typeof args !== "object" || args === null || Array.isArray(args)) throw new Reject("the value is not a JSON object");
  return args;
}

export function listener(definitions: ReadonlyMap<string, Definition>, around: TaskHook | undefined, log: Log): Handler {
  return async (message, handlerContext) => {
    const definition = definitions.get(message.topic);
    if (!definition) {
      // Deferring by its age makes a large backlog of such jobs come back less and less often.
      const ageMs = Date.now() - timestampOf(message.id);
      throw new Busy(`unknown task ${message.topic}`, { retryAfterMs: Math.min(Math.max(ageMs, MIN_DEFER_MS), MAX_DEFER_MS) });
    }
    const args = decodeArguments(message);
    const { attempts = Infinity } = definition;
    if (message.attempt > attempts) {
      // The last attempt could not reject the job, because it timed out or its worker died.
      const reason = `task ${message.topic} is out of attempts: its limit is ${attempts}`;
      log.write("warn", `${reason}, id ${message.id}`);
      throw new Reject(reason);
    }
    const context: TaskContext = {
      message,
      stopping: handlerContext.stopping,
      get signal() {
        return handlerContext.signal;
      },
    };
    const run = async () => void (await definition.run(args, context));
    try {
      await (around ? around(context, run) : run());
    } catch (error) {
      if (error instanceof Busy || error instanceof Reject || message.attempt < attempts) throw error;
      log.write("warn", `task ${message.topic} failed on its last attempt, id ${message.id}: ${describe(error)}`);
      throw new Reject(describe(error), { cause: error });
    }
  };
}
