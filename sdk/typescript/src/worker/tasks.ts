// What a worker knows about the task layer. It is used on the application's thread.

import type { Log } from "../log";
import type { WorkerTask } from "./subscription";

/** The option with which the task layer passes its `TaskLink`. The package does not export it. */
export const TASKS = Symbol("tasks");

export interface TaskLink {
  /** Gets the final failures. By default the client's log does. */
  readonly log: Log | undefined;
  /** The tasks that have a handler. */
  list(): WorkerTask[];
  onAttach(): void;
  /** Set by the worker, to be told of the tasks that are defined after it has read the list. */
  add?: (task: WorkerTask) => void;
}
