// What a task worker does when it starts: it waits for the broker, declares the schedules in the code, and reports the others.

import { describe, hasCode, HQueueError, isRefusal } from "../errors";
import type { Log } from "../log";
import type { Queue } from "../queue";
import { backoffMs, now, sleep } from "../time";
import type { Worker } from "../worker/worker";
import type { Definition } from "./listener";

/** How often a worker logs that it is still waiting. */
const REPEAT_MS = 30_000;
/** Every worker reads the schedules when it starts, so this bounds the load that a deployment puts on the brokers. */
const MAX_CHECKED = 100_000;
/** Keeps the report to one readable line. */
const MAX_NAMED = 20;
/** Well below the shortest interval of a schedule. A check calls no broker. */
const CHECK_MS = 250;

export class Startup {
  readonly #queue: Queue;
  readonly #log: Log;
  readonly #signal: AbortSignal;

  constructor(queue: Queue, log: Log, signal: AbortSignal) {
    this.#queue = queue;
    this.#log = log;
    this.#signal = signal;
  }

  /** Repeats a call until it succeeds, fails permanently, or the worker is stopped. */
  async patiently<T>(call: () => Promise<T>): Promise<T> {
    let quietUntil = 0;
    for (let failures = 1; ; failures += 1) {
      try {
        return await call();
      } catch (error) {
        if (!(error instanceof HQueueError) || isRefusal(error)) throw error;
        if (now() >= quietUntil) {
          quietUntil = now() + REPEAT_MS;
          this.#log.write("warn", `the worker of queue ${this.#queue.name} is waiting for the broker: ${error.message}`);
        }
      }
      await sleep(backoffMs(failures), this.#signal);
    }
  }

  /** Returns false if the grants do not allow it. */
  async declareSchedules(definitions: ReadonlyMap<string, Definition>): Promise<boolean> {
    try {
      await this.#declare(definitions, "replace");
      return true;
    } catch (error) {
      if (!hasCode(error, "FORBIDDEN")) throw error;
      const names = [...definitions.keys()].filter((name) => definitions.get(name)?.schedule).join(", ");
      this.#log.write(
        "warn",
        `the worker runs without declaring its schedules (${names}), because that needs the grant produce:${this.#queue.name}`,
      );
      return false;
    }
  }

  /** Declares them again after each lost connection, since the queue may have been created anew. It ends only by being stopped. */
  async restoreSchedules(definitions: ReadonlyMap<string, Definition>, worker: Worker): Promise<never> {
    let disconnects = 0;
    for (;;) {
      await sleep(CHECK_MS, this.#signal);
      if (worker.state !== "ACTIVE" || worker.disconnects === disconnects) continue;
      disconnects = worker.disconnects;
      try {
        // A stored schedule is kept, because it may be that of a newer version of the code.
        await this.#declare(definitions, "keep");
      } catch (error) {
        if (this.#signal.aborted || hasCode(error, "CLOSED")) throw error;
        this.#log.write("warn", `cannot declare the schedules of queue ${this.#queue.name} again: ${describe(error)}`);
      }
    }
  }

  async #declare(definitions: ReadonlyMap<string, Definition>, ifPending: "replace" | "keep"): Promise<void> {
    for (const [name, { schedule }] of definitions) {
      if (!schedule) continue;
      await this.patiently(() => this.#queue.put(name, "{}", { ...schedule, name, key: name, ifPending, signal: this.#signal }));
    }
  }

  /** Deletes nothing, because a newer version of the code may be running beside this one. */
  async reportStaleSchedules(definitions: ReadonlyMap<string, Definition>): Promise<void> {
    const queue = this.#queue.name;
    const stale = new Set<string>();
    let checked = 0;
    try {
      for await (const { topic, name, key } of this.#queue.schedules({ signal: this.#signal })) {
        const definition = definitions.get(topic);
        // A schedule with another name or key was made at run time, for example for one customer.
        if (!definition || (name === topic && key === topic && !definition.schedule)) stale.add(topic);
        checked += 1;
        if (checked === MAX_CHECKED) break;
      }
    } catch (error) {
      if (this.#signal.aborted || hasCode(error, "UNSUPPORTED", "CLOSED")) return;
      this.#log.write("warn", `cannot list the schedules of queue ${queue}: ${describe(error)}`);
    }
    if (stale.size === 0) return;
    const tasks = [...stale].slice(0, MAX_NAMED).join(", ") + (stale.size > MAX_NAMED ? ` and ${stale.size - MAX_NAMED} more` : "");
    const command = `hqueue delayed list ${queue} --schedules`;
    this.#log.write("warn", `queue ${queue} has schedules that this code does not have, for the tasks ${tasks}. See \`${command}\``);
  }
}
