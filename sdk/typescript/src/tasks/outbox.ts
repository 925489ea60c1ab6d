// Enqueues jobs in the application's PostgreSQL transaction. See docs/outbox.md.

import { isUtf8 } from "node:buffer";
import { type Data, dataEntries } from "../message";
import { dueTime, type Receipt } from "../put";
import type { Outgoing } from "./outgoing";
import type { Transaction } from "./task";

/** Every parameter is text, which all drivers pass unchanged. The interval has no days, whose length depends on the time zone. */
const PUT = `SELECT hqueue_outbox.put($1::text, $2::text, $3::text, $4::text, $5::text::jsonb, interval '1 millisecond' *
  coalesce($6::text::float8, $7::text::float8 - 1000 * extract(epoch FROM clock_timestamp())::float8))`;

/** Takes a JSON array with the last six parameters of PUT for each job, so its text does not depend on their number. */
const PUT_MANY = `SELECT hqueue_outbox.put($1::text, job->>0, job->>1, job->>2, (job->>3)::jsonb, interval '1 millisecond' *
  coalesce((job->>4)::float8, (job->>5)::float8 - 1000 * extract(epoch FROM clock_timestamp())::float8))
  FROM jsonb_array_elements($2::text::jsonb) WITH ORDINALITY AS jobs (job, place) ORDER BY place`;

/** The job gets its partition and its id only when a broker relays it. */
export const OUTBOX_RECEIPT: Receipt = Object.freeze({ partition: -1, duplicate: false, replaced: false });

/** Runs one statement, and rejects with the driver's error. */
export async function putInOutbox(queue: string, transaction: Transaction, jobs: readonly Outgoing[]): Promise<void> {
  if (isOutsideTransaction(transaction)) {
    const problem = "the pool or client is not in a transaction, so a rollback could not undo the job";
    throw new TypeError(`${problem}. Pass the client on which you have awaited BEGIN`);
  }
  const rows = jobs.map(outboxParameters);
  // The error of a driver does not say whether the statement has run.
  for (const job of jobs) job.maybeStored = true;
  if (rows.length === 1) await transaction.query(PUT, [queue, ...rows.flat()]);
  else await transaction.query(PUT_MANY, [queue, JSON.stringify(rows)]);
  for (const job of jobs) job.receipt = OUTBOX_RECEIPT;
}

/** Recognizes a pool of `pg`, and a client that PostgreSQL has reported as idle. Nothing is known about other objects. */
function isOutsideTransaction(handle: Transaction & { idleCount?: unknown; getTransactionStatus?: unknown }): boolean {
  if (typeof handle.idleCount === "number") return true;
  return typeof handle.getTransactionStatus === "function" && handle.getTransactionStatus() === "I";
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
