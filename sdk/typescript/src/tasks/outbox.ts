// Enqueues jobs in the application's PostgreSQL transaction. See docs/outbox.md.

import { isUtf8 } from "node:buffer";
import { type Data, dataEntries } from "../message";
import { dueTime, type Receipt } from "../put";
import type { Outgoing } from "./outgoing";
import type { Transaction } from "./task";

/** The setting lasts until the end of the transaction. Outside one, it ends with this statement. */
const MARK = "SELECT set_config('hqueue.transaction', 'open', true)";

const NO_TRANSACTION = "the pool or client is not in a transaction, so a rollback could not undo the job";

/**
 * The queue's name, if the statement is in the same transaction as MARK. Plain SQL cannot raise an error, so otherwise a cast fails. Its
 * text is not a constant, which the planner would evaluate in any case.
 */
const QUEUE_IF_MARKED = `CASE WHEN current_setting('hqueue.transaction', true) = 'open' THEN $1::text
  ELSE concat('${NO_TRANSACTION}', current_setting('hqueue.transaction', true))::integer::text END`;

/** The SQLSTATE of that cast. The SDK has validated everything else that the statement converts. */
const INVALID_TEXT = "22P02";

/** Every parameter is text, which all drivers pass unchanged. The interval has no days, whose length depends on the time zone. */
function putOne(queue: string): string {
  return `SELECT hqueue_outbox.put(${queue}, $2::text, $3::text, $4::text, $5::text::jsonb, interval '1 millisecond' *
  coalesce($6::text::float8, $7::text::float8 - 1000 * extract(epoch FROM clock_timestamp())::float8))`;
}

/** Takes a JSON array with the last six parameters of `putOne` for each job, so its text does not depend on their number. */
function putMany(queue: string): string {
  return `SELECT hqueue_outbox.put(${queue}, job->>0, job->>1, job->>2, (job->>3)::jsonb, interval '1 millisecond' *
  coalesce((job->>4)::float8, (job->>5)::float8 - 1000 * extract(epoch FROM clock_timestamp())::float8))
  FROM jsonb_array_elements($2::text::jsonb) WITH ORDINALITY AS jobs (job, place) ORDER BY place`;
}

/** What a client of `pg` has beyond `query`. */
type Handle = Transaction & { readyForQuery?: unknown; getTransactionStatus?: () => unknown };

/** The job gets its partition and its id only when a broker relays it. */
export const OUTBOX_RECEIPT: Receipt = Object.freeze({ partition: -1, duplicate: false, replaced: false });

/** Writes the jobs with one statement. Rejects with the driver's error, or with a `TypeError` if that statement was outside a transaction. */
export async function putInOutbox(queue: string, transaction: Transaction, jobs: readonly Outgoing[]): Promise<void> {
  const rows = jobs.map(outboxParameters);
  const put = (queueSql: string) => {
    // The error of a driver does not say whether the statement has run.
    for (const job of jobs) job.maybeStored = true;
    if (rows.length === 1) return transaction.query(putOne(queueSql), [queue, ...rows.flat()]);
    return transaction.query(putMany(queueSql), [queue, JSON.stringify(rows)]);
  };
  try {
    await (isIdleInTransaction(transaction) ? put("$1::text") : afterMark(transaction, () => put(QUEUE_IF_MARKED)));
  } catch (error) {
    if ((error as { code?: unknown } | undefined)?.code !== INVALID_TEXT) throw error;
    for (const job of jobs) job.maybeStored = false;
    throw new TypeError(`${NO_TRANSACTION}. Pass the client on which you have run BEGIN`, { cause: error });
  }
  for (const job of jobs) job.receipt = OUTBOX_RECEIPT;
}

/** The status of a client of `pg` is out of date while a statement, which may be a COMMIT, is in progress or waiting. */
function isIdleInTransaction(handle: Handle): boolean {
  return handle.readyForQuery === true && handle.getTransactionStatus?.() === "T";
}

async function afterMark(handle: Handle, put: () => PromiseLike<unknown>): Promise<unknown> {
  const marked = handle.query(MARK, []);
  // A client of `pg` runs its statements in order. Without a wait, the put stays ahead of a COMMIT that the application sends next.
  if (typeof handle.readyForQuery === "boolean") return Promise.all([marked, put()]);
  await marked;
  return put();
}

/** Throws for what PostgreSQL cannot store as text, since its own error would abort the transaction. */
export function outboxParameters({ task, value, key, headers, options }: Outgoing): (string | null)[] {
  const texts = dataEntries(headers ?? {}).map(([name, each]) => [textOf(name), textOf(each)]);
  const { delayMs, deliverAtMs } = dueTime(options);
  const times = [delayMs, deliverAtMs].map((ms) => (ms ? String(ms) : null));
  return [task, value, textOf(key), JSON.stringify(Object.fromEntries(texts)), ...times];
}

function textOf(data: Data): string {
  const bytes = Buffer.from(data);
  if (!isUtf8(bytes) || bytes.includes(0)) throw new TypeError("in a transaction, the key and the headers must be UTF-8 without NUL");
  return bytes.toString();
}
