// Runs the task that a message names.

import { Busy } from "../errors";
import type { Handler } from "../worker/runner";
import { decodeArguments } from "./arguments";
import type { Policy } from "./policy";
import type { ScheduleOptions, TaskContext, TaskHook } from "./task";

export interface Definition {
  readonly policy: Policy;
  readonly schedule: ScheduleOptions | undefined;
  run(args: object, context: TaskContext): unknown;
}

export function listener(definitions: ReadonlyMap<string, Definition>, around: TaskHook | undefined, isLossy: boolean): Handler {
  return (message, handlerContext) => {
    const definition = definitions.get(message.topic);
    // The broker sends only the listed tasks. Any other job goes back without costing an attempt.
    if (!definition) throw new Busy(`unknown task ${message.topic}`);
    const args = decodeArguments(message.value, isLossy);
    const context: TaskContext = Object.assign(handlerContext, { message });
    if (!around) return definition.run(args, context);
    const run = async () => void (await definition.run(args, context));
    return around(context, run);
  };
}
