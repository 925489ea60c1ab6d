// One enqueue of a job: its checked and encoded form, the way in which it is sent, and its outcome.

import { createHash, randomUUID } from "node:crypto";
import { checkData } from "../check";
import { HQueueError, withMaybeStored } from "../errors";
import { type Data, encodeMessage } from "../message";
import { checkSize, dueTime, encodeNaming, type Receipt } from "../put";
import { sortProperties } from "./arguments";
import { outboxParameters } from "./outbox";
import type { JobOptions } from "./task";

/** Tells a broker that a job has no key. One before 0.1.4 runs such jobs in parallel only because their keys differ. */
const INVENTED_KEY_PREFIX = "hq-any-";
/** The broker's limit. */
const MAX_IDEMPOTENCY_KEY_BYTES = 255;
/** Every SDK takes this much of the hash, so that a repeat from another language has the same key. */
const HASH_DIGITS = 32;

export type Way = "numbered" | "idempotent" | "delayed" | "named" | "outbox";

export function keyOf(key: Data | undefined, fallback: string): Data {
  return key === undefined || checkData("key", key).length === 0 ? fallback : key;
}

export class Outgoing {
  readonly task: string;
  readonly value: string;
  readonly options: JobOptions;
  readonly way: Way;
  readonly key: Data;
  /** Its key is random, so any partition will do. */
  readonly isMovable: boolean;
  /** Its key as text, if it must be stored after the earlier jobs that have the same one. */
  readonly orderKey: string | undefined;
  /** A TMessage, with the key among its headers. */
  readonly message: Buffer;
  /** Set once it is stored. */
  receipt: Receipt | undefined;
  /** Why it is not known to be stored. */
  error: unknown;
  maybeStored = false;

  /** Throws if the job is invalid. */
  constructor(task: string, value: string, options: JobOptions) {
    const { idempotencyKey } = options;
    this.task = task;
    this.value = idempotencyKey === undefined ? value : sortProperties(value);
    this.options = options;
    this.way = wayOf(options);
    const key = keyOf(options.key, options.name ?? "");
    this.key = key || inventKey(idempotencyKey);
    this.isMovable = !key && idempotencyKey === undefined;
    if (key && (this.way === "numbered" || this.way === "idempotent")) {
      this.orderKey = typeof key === "string" ? key : Buffer.from(key).toString();
    }
    this.message = checkSize(encodeMessage(task, this.value, options.headers, this.key));
    if (this.way === "outbox") outboxParameters(this);
  }
}

export function errorOf({ error, maybeStored }: Outgoing): unknown {
  return error instanceof HQueueError ? withMaybeStored(error, maybeStored) : error;
}

function inventKey(idempotencyKey: Data | undefined): string {
  if (idempotencyKey === undefined) return INVENTED_KEY_PREFIX + randomUUID();
  return INVENTED_KEY_PREFIX + createHash("sha256").update(idempotencyKey).digest("hex").slice(0, HASH_DIGITS);
}

function wayOf(options: JobOptions): Way {
  const { idempotencyKey, transaction, name, cron, everyMs } = options;
  if (idempotencyKey !== undefined) {
    if ((name ?? cron ?? everyMs ?? transaction) !== undefined) {
      throw new TypeError("idempotencyKey excludes a name, a schedule and a transaction");
    }
    const bytes = Buffer.byteLength(checkData("idempotencyKey", idempotencyKey));
    if (bytes === 0 || bytes > MAX_IDEMPOTENCY_KEY_BYTES) {
      throw new TypeError(`idempotencyKey must have 1 to ${MAX_IDEMPOTENCY_KEY_BYTES} bytes`);
    }
  }
  if (transaction !== undefined) {
    if ((name ?? cron ?? everyMs) !== undefined) throw new TypeError("a transaction excludes a name and a schedule");
    if (typeof transaction.query !== "function") throw new TypeError("a transaction must have the method query(text, values)");
  }
  const { delayMs, deliverAtMs } = dueTime(options);
  if (encodeNaming(options)) return "named";
  if (transaction) return "outbox";
  if (delayMs || deliverAtMs) return "delayed";
  return idempotencyKey === undefined ? "numbered" : "idempotent";
}
