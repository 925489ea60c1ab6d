// Encodes a put, and decodes its result.

import { checkData, checkNumber, checkPartition, checkText } from "./check";
import { HQueueError } from "./errors";
import * as F from "./fields";
import { decodeId } from "./id";
import { storedJobId } from "./job-id";
import { type Data, encodeMessage } from "./message";
import type { CallOptions } from "./net/link";
import { decodeError, MAX_PAYLOAD_BYTES } from "./wire/framing";
import type { Struct } from "./wire/reader";
import { Writer } from "./wire/writer";

/** The options that a put and a producer's send share. */
export interface MessageOptions extends CallOptions {
  /** Messages with the same key go to the same partition, and stay in order. */
  key?: Data | undefined;
  /** Names and values that are stored with the message, and that a filter can match. */
  headers?: Readonly<Record<string, Data>> | undefined;
  /** By default the key selects the partition, or else any is used. */
  partition?: number | undefined;
}

/** The options of `Queue.put`. */
export interface PutOptions extends MessageOptions {
  /** A repeat with the same idempotency key stores nothing, so the SDK can retry after a lost reply. */
  idempotencyKey?: Data | undefined;
  /** Holds the message for this long, by the broker's clock. */
  delayMs?: number | undefined;
  /** Holds the message until this time. */
  deliverAt?: Date | undefined;
  /** Names a delayed put or a schedule. At most one put per key and name is pending. Without a time, it is due at once. */
  name?: string | undefined;
  /** What happens to a pending put with the same key and name. By default it is replaced. */
  ifPending?: "replace" | "keep" | undefined;
  /** Repeats the put at the times of this expression of five fields. It requires a name. */
  cron?: string | undefined;
  /** The IANA time zone of `cron`. By default UTC. */
  timeZone?: string | undefined;
  /** Repeats the put at this interval. It requires a name. */
  everyMs?: number | undefined;
}

/** Says where a message is stored. `Queue.explain` takes it, and so does `Queue.cancel` if it has a handle. */
export interface Receipt {
  /** It is -1 for a job in a transaction, which has no id or handle either. */
  readonly partition: number;
  /** A delayed message has no id until it is due. */
  readonly id?: string | undefined;
  /** Identifies a delayed put. */
  readonly handle?: string | undefined;
  /**
   * The id for `Tasks.status`, `Tasks.cancelJob` and `Client.jobStatus`, which you can store, log or put in a URL. A handler finds the same
   * id in `message.jobId`. A job in a transaction has none here.
   */
  readonly jobId?: string | undefined;
  /** When a delayed put is due. */
  readonly deliverAt?: Date | undefined;
  /** Nothing was stored, because of the idempotency key or `ifPending`. The receipt is that of the earlier put. */
  readonly duplicate: boolean;
  /** A pending put had the same key and name, and will not be delivered. */
  readonly replaced: boolean;
}

export interface EncodedPut {
  method: string;
  args: Buffer;
  isRepeatable: boolean;
}

export function checkSize(encoded: Buffer): Buffer {
  if (encoded.length <= MAX_PAYLOAD_BYTES) return encoded;
  throw new HQueueError("TOO_LARGE", `a message of ${encoded.length} bytes exceeds the limit of 16 MiB for a request`);
}

export function encodePut(queue: string, topic: string, value: Data, options: PutOptions): EncodedPut {
  const { key, partition, idempotencyKey } = options;
  const naming = encodeNaming(options);
  const { delayMs, deliverAtMs } = dueTime(options);
  const request = new Writer()
    .structs(F.PUBLISH_REQUEST_MESSAGES, [encodeMessage(topic, value, options.headers)])
    .i16(F.PUBLISH_REQUEST_PARTITION_ID, partition === undefined ? undefined : checkPartition(partition))
    .data(F.PUBLISH_REQUEST_KEY, key === undefined ? undefined : checkData("key", key))
    .data(F.PUBLISH_REQUEST_IDEMPOTENCY_KEY, idempotencyKey === undefined ? undefined : checkData("idempotencyKey", idempotencyKey))
    .i64(F.PUBLISH_REQUEST_DELIVER_AT_MS, deliverAtMs)
    .i64(F.PUBLISH_REQUEST_DELAY_MS, delayMs)
    .finish();
  if (!naming) {
    const args = new Writer().data(F.PUBLISH_ARGS_QUEUE_NAME, queue).struct(F.PUBLISH_ARGS_REQUEST, checkSize(request));
    return { method: "publish", args: args.finish(), isRepeatable: Boolean(idempotencyKey?.length) };
  }
  // A named put that may have been stored may also have been released, which frees its name.
  return { method: "publishNamed", args: encodeNamed(queue, request, naming), isRepeatable: false };
}

/** Returns the arguments of `publishNamed`. */
export function encodeNamed(queue: string, request: Buffer, naming: Buffer): Buffer {
  const args = new Writer()
    .data(F.PUBLISH_NAMED_ARGS_QUEUE_NAME, queue)
    .struct(F.PUBLISH_NAMED_ARGS_REQUEST, request)
    .struct(F.PUBLISH_NAMED_ARGS_NAMING, naming);
  return checkSize(args.finish());
}

export function encodeCancel(queue: string, name: string, key: Data): Buffer {
  return new Writer()
    .data(F.CANCEL_NAMED_ARGS_QUEUE_NAME, queue)
    .data(F.CANCEL_NAMED_ARGS_NAME, checkText("name", name))
    .data(F.CANCEL_NAMED_ARGS_KEY, checkData("key", key))
    .finish();
}

/** Returns the arguments of `publishMany`. */
export function encodeMany(queue: string, requests: Buffer[]): Buffer {
  return new Writer().data(F.PUBLISH_MANY_ARGS_QUEUE_NAME, queue).structs(F.PUBLISH_MANY_ARGS_REQUESTS, requests).finish();
}

/** Returns the TPublishResult or the error of one request of `publishMany`. */
export function decodeOutcome(outcome: Struct | undefined): Struct | HQueueError {
  const error = outcome?.struct(F.PUBLISH_OUTCOME_ERROR);
  if (error) return decodeError(error);
  const result = outcome?.struct(F.PUBLISH_OUTCOME_RESULT);
  return result ?? new HQueueError("INTERNAL", "the broker's reply lacks the outcome of a request", { maybeStored: true });
}

export function dueTime({ delayMs, deliverAt, name, cron, everyMs }: PutOptions): { delayMs?: number; deliverAtMs?: number } {
  if (delayMs !== undefined && deliverAt !== undefined) throw new TypeError("delayMs and deliverAt cannot be combined");
  // Zero means "absent" on the wire. A name would be refused, and an interval would start one period later.
  const least = name === undefined ? 0 : 1;
  if (delayMs !== undefined) return { delayMs: Math.max(least, Math.ceil(checkNumber("delayMs", delayMs, 0))) };
  if (deliverAt === undefined) return name !== undefined && (cron ?? everyMs) === undefined ? { delayMs: least } : {};
  if (!Number.isFinite(deliverAt?.getTime?.())) throw new TypeError("deliverAt must be a valid Date");
  return { deliverAtMs: Math.max(least, deliverAt.getTime()) };
}

export function encodeNaming(options: PutOptions): Buffer | undefined {
  const { name, ifPending, cron, timeZone, everyMs } = options;
  if (name === undefined) {
    if ((ifPending ?? cron ?? timeZone ?? everyMs) !== undefined) throw new TypeError("ifPending, cron, timeZone and everyMs need a name");
    return undefined;
  }
  if ((options.partition ?? options.idempotencyKey) !== undefined) throw new TypeError("a name excludes partition and idempotencyKey");
  if (ifPending !== undefined && ifPending !== "replace" && ifPending !== "keep")
    throw new TypeError('ifPending must be "replace" or "keep"');
  if (timeZone !== undefined && cron === undefined) throw new TypeError("timeZone needs cron");
  if (cron !== undefined && everyMs !== undefined) throw new TypeError("cron and everyMs cannot be combined");
  return new Writer()
    .data(F.NAMING_NAME, checkText("name", name))
    .bool(F.NAMING_KEEP_PENDING, ifPending === "keep")
    .data(F.NAMING_CRON, cron === undefined ? undefined : checkText("cron", cron))
    .data(F.NAMING_TIME_ZONE, timeZone === undefined ? undefined : checkText("timeZone", timeZone))
    .i64(F.NAMING_EVERY_MS, everyMs === undefined ? undefined : Math.ceil(checkNumber("everyMs", everyMs, 1)))
    .finish();
}

export function dateOf(ms: number | undefined): Date | undefined {
  return ms ? new Date(ms) : undefined;
}

export function decodeReceipt(result: Struct): Receipt {
  const id = decodeId(result.structs(F.PUBLISH_RESULT_IDS)[0]);
  const handle = result.text(F.PUBLISH_RESULT_HANDLE);
  if (!id && !handle) throw new HQueueError("INTERNAL", "the broker's reply has neither an id nor a handle", { maybeStored: true });
  const partition = result.number(F.PUBLISH_RESULT_PARTITION_ID) ?? 0;
  return {
    partition,
    id,
    handle,
    jobId: handle || (id && storedJobId(partition, id)),
    deliverAt: dateOf(result.number(F.PUBLISH_RESULT_DELIVER_AT_MS)),
    duplicate: result.bool(F.PUBLISH_RESULT_DUPLICATE),
    replaced: result.bool(F.PUBLISH_RESULT_REPLACED),
  };
}
