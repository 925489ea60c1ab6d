// Takes the place of the broker in an application's unit tests.

import { checkData, checkText } from "../check";
import type { Data } from "../message";
import { encodePut, type Receipt } from "../put";
import { keyOf } from "./sender";
import type { EnqueueOptions } from "./task";

export interface Recording {
  /** Every enqueue in order, with the options that were given, even if it was replaced or cancelled later. `args` has been through JSON. */
  readonly enqueued: readonly Readonly<{ task: string; args: unknown } & EnqueueOptions>[];
  /** Every cancel, in order. */
  readonly cancelled: readonly Readonly<{ name: string; key?: Data | undefined }>[];
  /** Sends jobs to the broker again. */
  stop(): void;
}

export class Recorder {
  readonly enqueued: Recording["enqueued"][number][] = [];
  readonly cancelled: Recording["cancelled"][number][] = [];
  /** The handle for each key and name. */
  readonly #pending = new Map<string, string>();

  async put(task: string, value: string, options: EnqueueOptions): Promise<Receipt> {
    options.signal?.throwIfAborted();
    // This throws what `Queue.put` would throw for invalid arguments.
    encodePut("", task, value, options);
    this.enqueued.push({ task, args: JSON.parse(value), ...options });
    const receipt = { partition: 0, duplicate: false, replaced: false };
    const handle = `recorded-${this.enqueued.length}`;
    if (options.name === undefined) {
      return options.delayMs || options.deliverAt ? { ...receipt, handle } : { ...receipt, id: `${this.enqueued.length}:0` };
    }
    const slot = slotOf(options.name, options.key);
    const pending = this.#pending.get(slot);
    if (pending && options.ifPending === "keep") return { ...receipt, handle: pending, duplicate: true };
    this.#pending.set(slot, handle);
    return { ...receipt, handle, replaced: pending !== undefined };
  }

  async cancel(name: string, key: Data | undefined): Promise<boolean> {
    const slot = slotOf(checkText("name", name), key);
    this.cancelled.push(key === undefined ? { name } : { name, key });
    return this.#pending.delete(slot);
  }
}

function slotOf(name: string, key: Data | undefined): string {
  return `${Buffer.from(checkData("key", keyOf(key, name))).toString("hex")} ${name}`;
}
