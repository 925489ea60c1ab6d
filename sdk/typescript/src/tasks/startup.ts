// What a task worker does when it starts: it waits for the broker, declares the schedules in the code, and reports the others.

import { describe, hasCode, HQueueError, isRefusal } from "../errors";
import type { Log } from "../log";
import type { Queue } from "../queue";
import { backoffMs, now, sleep } from "../time";
import type { Definition } from "./listener";
import type { Sender } from "./sender";

/** How often a worker logs that it is still waiting. */
const REPEAT_MS = 30_000;
/** Every worker reads the schedules when it starts, so this bounds the load that a deployment puts on the brokers. */
const MAX_CHECKED = 100_000;
/** Keeps the report to one readable line. */
const MAX_NAMED = 20;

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

  async declareSchedules(sender: Sender, definitions: ReadonlyMap<string, Definition>): Promise<void> {
    const scheduled = [...definitions].filter(([, definition]) => definition.schedule);
    try {
      for (const [name, { schedule }] of scheduled) {
        await this.patiently(() => sender.put(name, "{}", { ...schedule, name, signal: this.#signal }));
      }
    } catch (error) {
      if (!hasCode(error, "FORBIDDEN")) throw error;
      const names = scheduled.map(([name]) => name).join(", ");
      this.#log.write(
        "warn",
        `the worker runs without declaring its schedules (${names}), because that needs the grant produce:${this.#queue.name}`,
      );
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
