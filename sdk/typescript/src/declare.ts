// Tells the broker what the code says about a queue, which creates the queue if it is missing.

import { checkInteger, checkNumber, MAX_PARTITIONS } from "./check";
import * as F from "./fields";
import type { CallOptions } from "./net/link";
import type { Session } from "./session";
import { RESULT } from "./wire/framing";
import { Writer } from "./wire/writer";

/** The settings of a queue. */
export interface QueueOptions {
  /** Applies only if the queue has to be created. By default 4. */
  partitions?: number | undefined;
  /**
   * How long a message is kept. It also applies to an existing queue, unless it is shorter or an operator has set a TTL. By default a
   * message is kept for 7 days, and until every subscriber has finished it.
   */
  ttlMs?: number | undefined;
}

export interface Declaration extends QueueOptions {
  dedupWindowMs?: number | undefined;
  purpose?: "jobs";
}

const DEFAULT_PARTITIONS = 4;
const DEFAULT_TTL_MS = 7 * 86_400_000;

export async function declareQueue(session: Session, name: string, declaration: Declaration, options: CallOptions): Promise<void> {
  const { partitions, ttlMs, dedupWindowMs, purpose } = declaration;
  const spec = new Writer()
    .data(F.QUEUE_SPEC_NAME, name)
    .i32(F.QUEUE_SPEC_PARTITIONS, checkInteger("partitions", partitions ?? DEFAULT_PARTITIONS, 1, MAX_PARTITIONS))
    .i64(F.QUEUE_SPEC_TTL_SECONDS, Math.round(checkNumber("ttlMs", ttlMs ?? DEFAULT_TTL_MS, 1000) / 1000))
    .bool(F.QUEUE_SPEC_TTL_IS_DEFAULT, typeof ttlMs !== "number")
    .dataMap(F.QUEUE_SPEC_CONFIGURATION, [])
    .i64(F.QUEUE_SPEC_DEDUP_WINDOW_MS, dedupWindowMs)
    .data(F.QUEUE_SPEC_PURPOSE, purpose);
  const args = new Writer().struct(F.DECLARE_QUEUE_ARGS_SPEC, spec.finish());
  const reply = await session.queries.call("declareQueue", args.finish(), true, options);
  for (const warning of reply.texts(RESULT)) session.log.warnOnce(`queue ${name}: ${warning}`);
}
