// Takes the place of the broker in an application's unit tests.

import { checkData, checkText } from "../check";
import type { Data } from "../message";
import type { Receipt } from "../put";
import { OUTBOX_RECEIPT } from "./outbox";
import { keyOf, type Outgoing } from "./outgoing";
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
  /** The first receipt for each key and idempotency key. */
  readonly #receipts = new Map<string, Receipt>();

  put({ task, value, key, options }: Outgoing): Receipt {
    this.enqueued.push({ task, args: JSON.parse(value), ...options });
    if (options.idempotencyKey === undefined) return this.#receiptFor(options);
    const slot = slotOf(Buffer.from(options.idempotencyKey).toString("hex"), key);
    const first = this.#receipts.get(slot);
    if (first) return { ...first, duplicate: true };
    const receipt = this.#receiptFor(options);
    this.#receipts.set(slot, receipt);
    return receipt;
  }

  #receiptFor(options: EnqueueOptions): Receipt {
    if (options.transaction) return OUTBOX_RECEIPT;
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
