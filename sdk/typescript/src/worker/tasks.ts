// What a worker knows about the task layer. It is used on the application's thread.

import { Reject } from "../errors";
import type { Log } from "../log";
import type { Message } from "../message";
import { FAILED, type Failure, REJECTED } from "./push";
import type { WorkerTask } from "./subscription";

/** The option with which the task layer passes its `TaskLink`. The package does not export it. */
export const TASKS = Symbol("tasks");

export interface TaskLink {
  /** Gets the final failures. By default the client's log does. */
  readonly log: Log | undefined;
  /** The tasks that have a handler. */
  list(): WorkerTask[];
  attemptsOf(topic: string): number | undefined;
  onAttach(knowsTasks: boolean): void;
  /** Set by the worker, to be told of the tasks that are defined after it has read the list. */
  add?: (task: WorkerTask) => void;
}

/** Enforces a task's attempts with rejections, for brokers up to 0.1.3. */
export class AttemptLimit {
  readonly #message: Message;
  readonly #attempts: number;

  constructor(tasks: TaskLink, message: Message) {
    this.#message = message;
    this.#attempts = tasks.attemptsOf(message.topic) ?? Infinity;
  }

  /** Rejects a job whose last attempt could not do so, because it timed out or its worker died. */
  check(): void {
    const { topic, attempt } = this.#message;
    if (attempt > this.#attempts) throw new Reject(`task ${topic} is out of attempts: its limit is ${this.#attempts}`);
  }

  applyTo(failure: Failure): Failure {
    return failure.kind === FAILED && this.#message.attempt === this.#attempts ? { ...failure, kind: REJECTED } : failure;
  }
}
