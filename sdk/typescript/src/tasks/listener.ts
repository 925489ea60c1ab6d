// Runs the task that a message names.

import { Busy } from "../errors";
import { timestampOf } from "../id";
import type { Handler } from "../worker/runner";
import { decodeArguments } from "./arguments";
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

export function listener(definitions: ReadonlyMap<string, Definition>, around: TaskHook | undefined, isLossy: boolean): Handler {
  return (message, handlerContext) => {
    const definition = definitions.get(message.topic);
    if (!definition) {
      // Only a broker up to 0.1.3 sends such a job. Deferring it by its age makes a large backlog come back less and less often.
      const ageMs = Date.now() - timestampOf(message.id);
      throw new Busy(`unknown task ${message.topic}`, { retryAfterMs: Math.min(Math.max(ageMs, MIN_DEFER_MS), MAX_DEFER_MS) });
    }
    const args = decodeArguments(message.value, isLossy);
    const context: TaskContext = Object.assign(handlerContext, { message });
    if (!around) return definition.run(args, context);
    const run = async () => void (await definition.run(args, context));
    return around(context, run);
  };
}
