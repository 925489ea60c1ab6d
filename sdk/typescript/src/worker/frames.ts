// Encodes and decodes the frames of a stream.

import * as F from "../fields";
import { decodeId, encodeId } from "../id";
import { KEY_HEADER, ReceivedMessage } from "../message";
import { decode, type Struct } from "../wire/reader";
import { Writer } from "../wire/writer";
import { encodeFinished } from "./history";
import type { FailedJob } from "./mail";
import type { ConsumerFrame, NamedJob, Push, Result } from "./push";

/** Half of the broker's limit for a frame. Many stack traces at once could exceed that. */
const RESULTS_BYTES = 512 << 10;

export function decodePush(push: Struct): Push {
  const messages = push.structs(F.PUSH_MESSAGES);
  const ids = messages.map((message) => message.struct(F.MESSAGE_ID));
  const ordering = push.text(F.PUSH_ORDERING) ?? "";
  const keyOf = (message: Struct) => message.bytesMap(F.MESSAGE_HEADERS).get(KEY_HEADER)?.toString("latin1") ?? "";
  return {
    id: push.number(F.PUSH_PUSH_ID) ?? 0,
    partition: push.number(F.PUSH_PARTITION_ID) ?? 0,
    attempt: push.number(F.PUSH_ATTEMPT) ?? 1,
    epoch: push.bigint(F.PUSH_EPOCH),
    ordering,
    ids: ids.map((id) => decodeId(id) ?? "0:0"),
    timestamps: ids.map((id) => id?.number(F.MESSAGE_ID_TIMESTAMP) ?? 0),
    sequences: ids.map((id) => id?.number(F.MESSAGE_ID_SEQUENCE_ID) ?? 0),
    keys: ordering === "key" ? messages.map(keyOf) : [],
    encoded: push.encoded(),
  };
}

/** Describes a message of the push for the log. */
export function describeJob(push: Push, index: number): FailedJob & { isLastAttempt: boolean } {
  const decoded = decode(Buffer.from(push.encoded));
  const encoded = decoded.structs(F.PUSH_MESSAGES)[index];
  const { topic = "", id = "", jobId = "" } = encoded ? new ReceivedMessage(encoded, push.partition, push.attempt) : {};
  return { topic, partition: push.partition, id, jobId, isLastAttempt: decoded.bool(F.PUSH_LAST_ATTEMPT) };
}

/** Describes a `TSkippedJob` for the log. */
export function decodeSkipped(skipped: Struct): { job: FailedJob; why: string } {
  const encoded = skipped.struct(F.SKIPPED_JOB_MESSAGE);
  const partition = encoded?.number(F.MESSAGE_PARTITION_ID) ?? 0;
  const attempt = skipped.number(F.SKIPPED_JOB_ATTEMPT) ?? 1;
  const { topic = "", id = "", jobId = "" } = encoded ? new ReceivedMessage(encoded, partition, attempt) : {};
  const why = [skipped.text(F.SKIPPED_JOB_REASON), skipped.text(F.SKIPPED_JOB_TRACE)].filter(Boolean).join("\n");
  return { job: { topic, partition, id, jobId }, why };
}

export function encodeJob(job: NamedJob): Buffer {
  return new Writer()
    .i64(F.RUNNING_JOB_PUSH_ID, job.id)
    .i16(F.RUNNING_JOB_PARTITION_ID, job.partition)
    .structs(F.RUNNING_JOB_IDS, job.ids.map(encodeId))
    .i64(F.RUNNING_JOB_RUNNING_MS, job.runningMs)
    .i32(F.RUNNING_JOB_ATTEMPT, job.attempt)
    .bigint(F.RUNNING_JOB_EPOCH, job.epoch || undefined)
    .bool(F.RUNNING_JOB_ENDED, job.hasEnded || undefined)
    .finish();
}

function encodeResult({ id, consumed, kept, failure }: Result): Buffer {
  return new Writer()
    .i64(F.PUSH_RESULT_PUSH_ID, id)
    .i32(F.PUSH_RESULT_CONSUMED, consumed)
    .i32(F.PUSH_RESULT_FAILURE, failure?.kind)
    .data(F.PUSH_RESULT_REASON, failure?.reason || undefined)
    .i64(F.PUSH_RESULT_RETRY_AFTER_MS, failure?.retryAfterMs)
    .i32(F.PUSH_RESULT_KEPT, kept)
    .data(F.PUSH_RESULT_TRACE, failure?.trace)
    .finish();
}

/** Returns the frames that carry this content, usually one. */
export function encodeFrames(frame: ConsumerFrame): Buffer[] {
  const writers = frame.running.map((job) => new Writer().structs(F.CONSUMER_FRAME_RUNNING, [encodeJob(job)]));
  const groups: Buffer[][] = [];
  let bytes = Infinity;
  for (const result of frame.results.map(encodeResult)) {
    bytes += result.length;
    if (bytes > RESULTS_BYTES) {
      groups.push([]);
      bytes = result.length;
    }
    groups.at(-1)?.push(result);
  }
  writers.push(...groups.map((results) => new Writer().structs(F.CONSUMER_FRAME_RESULTS, results)));
  if (writers.length === 0) writers.push(new Writer());
  // The slots go first, or the broker would push again what the results give back.
  writers[frame.results.length > 0 ? frame.running.length : 0]?.i32(F.CONSUMER_FRAME_SLOTS, frame.slots);
  writers.at(-1)?.bool(F.CONSUMER_FRAME_DETACH, frame.detach);
  const finished = frame.finished.map((outcomes) => new Writer().structs(F.CONSUMER_FRAME_FINISHED, encodeFinished(outcomes)));
  return [...finished, ...writers].map((writer) => writer.finish());
}
