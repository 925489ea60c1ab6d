// Runs the task that a message names.

import { Busy, describe, Reject } from "../errors";
import { timestampOf } from "../id";
import type { Message } from "../message";
import type { Handler } from "../worker/runner";
import type { Policy } from "./policy";
import type { ScheduleOptions, TaskContext, TaskHook } from "./task";

export interface Definition {
  readonly policy: Policy;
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
  if (message.value.length === 0) return {};
  let args: unknown;
  try {
    args = message.json();
  } catch (cause) {
    throw new Reject("the value is not a JSON object", { cause });
  }
  if (typeof args !== "object" || args === null || Array.isArray(args)) throw new Reject("the value is not a JSON object");
  return args;
}

export function listener(definitions: ReadonlyMap<string, Definition>, around: TaskHook | undefined): Handler {
  return async (message, handlerContext) => {
    const definition = definitions.get(message.topic);
    if (!definition) {
      // Only a broker up to 0.1.3 sends such a job. Deferring it by its age makes a large backlog come back less and less often.
      const ageMs = Date.now() - timestampOf(message.id);
      throw new Busy(`unknown task ${message.topic}`, { retryAfterMs: Math.min(Math.max(ageMs, MIN_DEFER_MS), MAX_DEFER_MS) });
    }
    const args = decodeArguments(message);
    const context: TaskContext = {
      message,
      stopping: handlerContext.stopping,
      get signal() {
        return handlerContext.signal;
      },
    };
    const run = async () => void (await definition.run(args, context));
    await (around ? around(context, run) : run());
  };
}
