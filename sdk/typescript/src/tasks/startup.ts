// What a task worker does when it starts: it waits for the broker, declares the schedules in the code, and reports the others.

import { describe, hasCode, HQueueError, isRefusal } from "../errors";
import type { Log } from "../log";
import type { Queue } from "../queue";
import { abortable, backoffMs, type Cancel, now, sleep, startTimer } from "../time";
import type { Definition } from "./listener";
import type { Sender } from "./sender";
import type { ScheduleOptions } from "./task";

/** How often a worker logs that it is still waiting. */
const REPEAT_MS = 30_000;
/** Every worker reads the schedules when it starts, so this bounds the load that a deployment puts on the brokers. */
const MAX_CHECKED = 100_000;
/** Keeps the report to one readable line. */
const MAX_NAMED = 20;
/** Bounds how long a schedule is missing after a truncation or a cancel. A check costs one call for each schedule. */
const RESTORE_MS = 20_000;

export class Startup {
  readonly #queue: Queue;
  readonly #sender: Sender;
  readonly #log: Log;
  readonly #signal: AbortSignal;
  /** The tasks whose schedules this worker has stored at least once. */
  readonly #declared = new Set<string>();
  /** For each schedule, its handle when it was last compared, and its stored rule if that differed from the code. */
  readonly #compared = new Map<string, { handle: string | undefined; difference: string }>();
  #isCheckDue = false;
  #wake: (() => void) | undefined;

  constructor(queue: Queue, sender: Sender, log: Log, signal: AbortSignal) {
    this.#queue = queue;
    this.#sender = sender;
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
        this.#signal.throwIfAborted();
        if (now() >= quietUntil) {
          quietUntil = now() + REPEAT_MS;
          this.#log.write("warn", `the worker of queue ${this.#queue.name} is waiting for the broker: ${error.message}`);
        }
      }
      await sleep(backoffMs(failures), this.#signal);
    }
  }

  /** Makes `restoreSchedules` check now, since the queue may be new. */
  noteAttach(): void {
    this.#isCheckDue = true;
    this.#wake?.();
  }

  /** With `onFailure`, a schedule that the broker refuses does not hold up the others, unless the grant is missing. */
  async declareSchedules(definitions: ReadonlyMap<string, Definition>, onFailure?: (error: unknown) => void): Promise<void> {
    this.#isCheckDue = false;
    for (const [name, { schedule }] of definitions) {
      if (!schedule) continue;
      try {
        await this.#declare(name, schedule);
      } catch (error) {
        if (this.#signal.aborted || hasCode(error, "CLOSED")) throw error;
        if (error instanceof HQueueError && error.code === "FORBIDDEN") {
          throw new HQueueError(error.code, `the schedule of task ${name}: ${error.message}`);
        }
        if (!onFailure) throw error;
        onFailure(error);
      }
    }
  }

  /** Declares the missing schedules after each attach and at intervals, until the worker is stopped or lacks the grant. */
  async restoreSchedules(definitions: ReadonlyMap<string, Definition>): Promise<void> {
    for (;;) {
      if (!this.#isCheckDue) await this.#untilCheckIsDue();
      await this.declareSchedules(definitions, (error) => {
        this.#log.write("warn", `cannot declare the schedules of queue ${this.#queue.name} again: ${describe(error)}`);
      });
    }
  }

  async #untilCheckIsDue(): Promise<void> {
    let cancel: Cancel | undefined;
    const due = new Promise<void>((resolve) => {
      this.#wake = resolve;
      if (this.#declared.size > 0) cancel = startTimer(RESTORE_MS, resolve);
    });
    await abortable(due, this.#signal).finally(() => cancel?.());
  }

  /** Replaces a stored schedule only the first time. Later, it may be that of a newer version of the code. */
  async #declare(name: string, schedule: ScheduleOptions): Promise<void> {
    const queue = this.#queue;
    const ifPending = this.#declared.has(name) ? "keep" : "replace";
    const receipt = await this.patiently(() => queue.put(name, "{}", { ...schedule, name, key: name, ifPending, signal: this.#signal }));
    this.#declared.add(name);
    if (ifPending === "keep" && !receipt.duplicate) {
      this.#log.write("warn", `restored the schedule of task ${name} in queue ${queue.name}. To stop it, use \`hqueue pause --topic\``);
    }
    // Every declaration and occurrence changes the handle.
    if (receipt.duplicate && receipt.handle !== this.#compared.get(name)?.handle) await this.#compare(name, schedule, receipt.handle);
  }

  /** Warns once about each stored rule that differs. */
  async #compare(name: string, schedule: ScheduleOptions, handle: string | undefined): Promise<void> {
    let difference: string;
    try {
      difference = await this.#sender.compareSchedule(name, schedule, { signal: this.#signal });
    } catch (error) {
      // The comparison is only advice, and the next check tries again.
      if (error instanceof HQueueError) return;
      throw error;
    }
    if (difference && difference !== this.#compared.get(name)?.difference) {
      const problem = `the stored schedule of task ${name} in queue ${this.#queue.name} differs from the code, and has the rule ${difference}`;
      this.#log.write("warn", `${problem}. If this version should apply, restart one of its workers`);
    }
    this.#compared.set(name, { handle, difference });
  }

  /** Deletes nothing, because a newer version of the code may be running beside this one. */
  async reportStaleSchedules(definitions: ReadonlyMap<string, Definition>, names: ReadonlySet<string>): Promise<void> {
    const queue = this.#queue.name;
    const stale = new Set<string>();
    let checked = 0;
    try {
      for await (const { topic, name, key } of this.#queue.schedules({ signal: this.#signal })) {
        const definition = definitions.get(topic);
        // A schedule with another name or key was made at run time, for example for one customer.
        if (!names.has(topic) || (name === topic && key === topic && definition && !definition.schedule)) stale.add(topic);
        checked += 1;
        if (checked === MAX_CHECKED) break;
      }
    } catch (error) {
      if (this.#signal.aborted || hasCode(error, "CLOSED")) return;
      this.#log.write("warn", `cannot list the schedules of queue ${queue}: ${describe(error)}`);
    }
    if (stale.size === 0) return;
    const tasks = [...stale].slice(0, MAX_NAMED).join(", ") + (stale.size > MAX_NAMED ? ` and ${stale.size - MAX_NAMED} more` : "");
    const command = `hqueue delayed list ${queue} --schedules`;
    this.#log.write("warn", `queue ${queue} has schedules that this code does not have, for the tasks ${tasks}. See \`${command}\``);
  }
}
