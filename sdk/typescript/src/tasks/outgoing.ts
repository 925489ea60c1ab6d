// One enqueue of a job: its checked and encoded form, the way in which it is sent, and its outcome.

import { isUtf8 } from "node:buffer";
import { checkData, checkFlag } from "../check";
import { HQueueError, withMaybeStored } from "../errors";
import * as F from "../fields";
import { type Data, encodeMessage } from "../message";
import { checkSize, dueTime, encodeNaming, type Receipt } from "../put";
import type { Writer } from "../wire/writer";
import { type EncodedArguments, sortProperties } from "./arguments";
import { DATES_HEADER } from "./dates";
import { withHeader } from "./headers";
import { outboxParameters } from "./outbox";
import { randomId } from "./random";
import type { JobOptions } from "./task";
import { shortHash, UNIQUE_HEADER, UNIQUE_KEY_PREFIX, uniqueHash } from "./unique";

/** Tells a broker that a job has no key. */
const INVENTED_KEY_PREFIX = "hq-any-";
/** The broker's limit. */
const MAX_IDEMPOTENCY_KEY_BYTES = 255;

export type Way = "numbered" | "idempotent" | "delayed" | "named" | "outbox";

export function keyOf(key: Data | undefined, fallback: string): Data {
  return key === undefined || checkData("key", key).length === 0 ? fallback : key;
}

/** Identifies a name under its key. A broker keeps one pending job for each. */
export function slotOf(name: string, key: Data | undefined): string {
  const given = keyOf(key, name);
  if (typeof given !== "string" && !isUtf8(given)) return `bytes ${Buffer.from(given).toString("hex")} ${name}`;
  return `${name.length} ${name}${textOf(given)}`;
}

export function textOf(key: Data): string {
  return typeof key === "string" ? key : Buffer.from(key).toString();
}

interface Naming {
  readonly slot: string;
  /** A TNaming. */
  readonly encoded: Buffer;
}

export type NamedJob = Outgoing & { readonly naming: Naming };

export class Outgoing {
  readonly task: string;
  readonly value: string;
  readonly options: JobOptions;
  readonly headers: JobOptions["headers"];
  readonly due: ReturnType<typeof dueTime>;
  readonly naming: Naming | undefined;
  readonly way: Way;
  readonly key: Data;
  /** Its key is random, so any partition will do. */
  readonly isMovable: boolean;
  /** Its key as text, if it must be stored after the earlier jobs that have the same one. */
  readonly orderKey: string | undefined;
  /** A TMessage, with the key among its headers unless the job is named. */
  readonly message: Buffer;
  /** Set once it is stored. */
  receipt: Receipt | undefined;
  /** Why it is not known to be stored. */
  error: unknown;
  maybeStored = false;

  /** Throws if the job is invalid. */
  constructor(task: string, { json, dates }: EncodedArguments, options: JobOptions) {
    const { idempotencyKey } = options;
    this.task = task;
    this.value = idempotencyKey === undefined ? json : sortProperties(json);
    this.options = options;
    checkCombination(options);
    this.due = dueTime(options);
    const encoded = encodeNaming(options);
    this.naming = encoded && { slot: slotOf(options.name ?? "", options.key), encoded };
    this.way = wayOf(this);
    const given = keyOf(options.key, options.name ?? "");
    // A handler may pass on the invented key of its own job, which would not keep equal jobs apart.
    const key = options.unique && textOf(given).startsWith(INVENTED_KEY_PREFIX) ? "" : given;
    const headers = withHeader(options.headers, DATES_HEADER, dates);
    const hash = options.unique ? uniqueHash(task, key, json, headers) : undefined;
    this.headers = withHeader(headers, UNIQUE_HEADER, hash);
    this.key = key || inventKey(hash, idempotencyKey);
    this.isMovable = !key && (hash ?? idempotencyKey) === undefined;
    if (key && (this.way === "numbered" || this.way === "idempotent")) this.orderKey = textOf(key);
    this.message = checkSize(encodeMessage(task, this.value, this.headers, this.naming ? undefined : this.key));
    if (this.way === "outbox") outboxParameters(this);
  }

  /** Adds the fields of a TPublishRequest for this job alone. */
  writeRequest(writer: Writer): Writer {
    return writer
      .structs(F.PUBLISH_REQUEST_MESSAGES, [this.message])
      .data(F.PUBLISH_REQUEST_KEY, this.key)
      .i64(F.PUBLISH_REQUEST_DELIVER_AT_MS, this.due.deliverAtMs)
      .i64(F.PUBLISH_REQUEST_DELAY_MS, this.due.delayMs);
  }
}

export function isNamed(job: Outgoing): job is NamedJob {
  return job.naming !== undefined;
}

export function notSent(): HQueueError {
  return new HQueueError("BUSY", "it was not sent, because an earlier job has failed", { reason: "EARLIER_FAILED", retryable: true });
}

export function errorOf({ error, maybeStored }: Outgoing): unknown {
  return error instanceof HQueueError ? withMaybeStored(error, maybeStored) : error;
}

function inventKey(hash: string | undefined, idempotencyKey: Data | undefined): string {
  if (hash !== undefined) return UNIQUE_KEY_PREFIX + hash;
  return INVENTED_KEY_PREFIX + (idempotencyKey === undefined ? randomId() : shortHash(idempotencyKey));
}

function checkCombination({ idempotencyKey, transaction, unique, name, cron, everyMs }: JobOptions): void {
  if (checkFlag("unique", unique) && (name ?? cron ?? everyMs) !== undefined) {
    throw new TypeError("a unique job cannot have a name or a schedule. If its task is unique by default, pass unique: false");
  }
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
}

function wayOf({ naming, due, options }: Outgoing): Way {
  if (naming) return "named";
  if (options.transaction) return "outbox";
  if (due.delayMs || due.deliverAtMs) return "delayed";
  return options.idempotencyKey === undefined ? "numbered" : "idempotent";
}
