// What the page of a job needs, from wherever the job's state keeps it.
import { get } from "../api/client";
import type { Content, Owner } from "../api/parts";
import type { DeadLetter, DeadLetterPage, DelayedMessages, DeliveryStatus, Explanation, JobStatus, Message } from "../api/types";
import { timeOfId } from "../lib/format";
import { jobPath, messagePath, queuePath, subscriberPath } from "../lib/paths";
import { delayedPath } from "../queue/delayedPuts";

/** The largest page that the broker returns. */
const MAX_LIMIT = 1000;

export interface JobDetails {
  status: JobStatus;
  explanation: Explanation;
  /** The part of the explanation that is about the job's own subscriber. */
  delivery?: DeliveryStatus;
}

function explanationPath(queue: string, id: string): string {
  const [, partition, time, sequence] = /^(\d+)-(\d+)-(\d+)$/.exec(id) ?? [];
  if (partition) return `${messagePath(queue, { partition: Number(partition), id: `${time}:${sequence}` })}/explain`;
  return `${queuePath(queue)}/delayed/${encodeURIComponent(id)}/explain`;
}

export async function readDetails({ queue, name }: Owner, id: string): Promise<JobDetails> {
  // This comes first, because its error for a malformed id is the clearer one.
  const status = await get<JobStatus>(jobPath(queue, id), { subscriber: name });
  const explanation = await get<Explanation>(explanationPath(queue, id));
  return { status, explanation, delivery: explanation.subscriptions.find((delivery) => delivery.name === name) };
}

/** A dead letter outlasts its message and a restart, and keeps the stack trace of the last failure. */
export async function readLetter({ queue, name }: Owner, { explanation, delivery }: JobDetails): Promise<DeadLetter | undefined> {
  if (!delivery?.letter) return undefined;
  const from = timeOfId(delivery.letter);
  let cursor: string | undefined;
  do {
    const query = { from, to: from + 1, topic: explanation.topic, cursor };
    const page: DeadLetterPage = await get(`${subscriberPath(queue, name)}/dead-letters`, query);
    const letter = page.dead_letters.find(({ partition, id }) => partition === explanation.partition && id === explanation.id);
    if (letter) return letter;
    cursor = page.more ? page.cursor : undefined;
  } while (cursor);
  return undefined;
}

/** Undefined if the queue no longer has the job's message. */
export async function readMessage(queue: string, { status, explanation }: JobDetails): Promise<Content | undefined> {
  if (explanation.state === "stored") return get<Message>(messagePath(queue, explanation));
  if (status.state !== "scheduled") return undefined;
  const [handle, index = "0"] = status.job_id.split(".");
  const limit = Math.min(Number(index) + 1, MAX_LIMIT);
  return (await get<DelayedMessages>(`${delayedPath(queue)}/${handle}`, { limit })).messages[Number(index)];
}
