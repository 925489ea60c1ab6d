// Enqueues a job in the application's PostgreSQL transaction. See docs/outbox.md.

import { isUtf8 } from "node:buffer";
import { type Data, dataEntries } from "../message";
import { dueTime, type Receipt } from "../put";
import type { Outgoing } from "./outgoing";

/** Every parameter is text, which all drivers pass unchanged. The interval has no days, whose length depends on the time zone. */
const PUT = `SELECT hqueue_outbox.put($1::text, $2::text, $3::text, $4::text, $5::text::jsonb, interval '1 millisecond' *
  coalesce($6::text::float8, $7::text::float8 - 1000 * extract(epoch FROM clock_timestamp())::float8))`;

/** The job gets its partition and its id only when a broker relays it. */
export const OUTBOX_RECEIPT: Receipt = Object.freeze({ partition: -1, duplicate: false, replaced: false });

export async function putInOutbox(queue: string, job: Outgoing): Promise<void> {
  // The error of a driver does not say whether the statement has run.
  job.maybeStored = true;
  await job.options.transaction?.query(PUT, [queue, ...outboxParameters(job)]);
  job.receipt = OUTBOX_RECEIPT;
}

/** Throws for what PostgreSQL cannot store as text, since its own error would abort the transaction. */
export function outboxParameters({ task, value, key, options }: Outgoing): (string | null)[] {
  const headers = dataEntries(options.headers ?? {}).map(([name, each]) => [textOf(name), textOf(each)]);
  const { delayMs, deliverAtMs } = dueTime(options);
  const times = [delayMs, deliverAtMs].map((ms) => (ms ? String(ms) : null));
  return [task, value, textOf(key), JSON.stringify(Object.fromEntries(headers)), ...times];
}

function textOf(data: Data): string {
  const bytes = Buffer.from(data);
  if (!isUtf8(bytes) || bytes.includes(0)) throw new TypeError("in a transaction, the key and the headers must be UTF-8 without NUL");
  return bytes.toString();
}
