// A bounded list of results, and its encoding as TFinishedJobs. Dropping a result can only cause a repeat.

import * as F from "../fields";
import { storedJobId } from "../job-id";
import { Writer } from "../wire/writer";
import { fitReason } from "./failure";
import { attemptAt, BUSY, type Push, type Result } from "./push";

// These limits are from "Reporting finished jobs" in sdk/protocol.md.
const MAX_IDS = 100_000;
const FAILURE_WEIGHT = 25;
const MAX_REASON_BYTES = 256;
const MAX_ENCODED_BYTES = 768 << 10;

/** A run is encoded in big-endian order: | timestamp: 8 | first sequence number: 2 | count: 2 | */
const RUN_BYTES = 12;
const RUN_NUMBERS = 3;

/** What remains of one result for its consumed messages, or for its failed one. */
export interface Outcome {
  readonly partition: number;
  readonly epoch: bigint;
  /** The three numbers of each run of ids in turn. A flat list costs the garbage collector nothing per id. */
  readonly runs: readonly number[];
  /** How many ids it counts as. */
  readonly weight: number;
  readonly failure?: { readonly kind: number; readonly attempt: number; readonly reason: string };
}

/** Describes a result that counts from the message at the index `from`. A push without an epoch has no outcomes. */
export function outcomesOf(push: Push, from: number, { consumed, failure }: Result): Outcome[] {
  const { partition, epoch, attempt } = push;
  const outcomes: Outcome[] = [];
  if (!epoch) return outcomes;
  const end = from + consumed;
  if (consumed > 0) outcomes.push({ partition, epoch, runs: runsOf(push, from, end), weight: consumed });
  if (failure && failure.kind !== BUSY) {
    const summary = { kind: failure.kind, attempt: attemptAt(attempt, end), reason: fitReason(failure.reason, MAX_REASON_BYTES) };
    outcomes.push({ partition, epoch, runs: runsOf(push, end, end + 1), weight: FAILURE_WEIGHT, failure: summary });
  }
  return outcomes;
}

function runsOf({ timestamps, sequences }: Push, from: number, end: number): number[] {
  const runs: number[] = [];
  let runTimestamp = -1;
  let first = 0;
  let count = 0;
  for (let index = from; index < end; index += 1) {
    const timestamp = timestamps[index] ?? 0;
    const sequence = sequences[index] ?? 0;
    if (timestamp !== runTimestamp || sequence !== first + count) {
      if (count > 0) runs.push(runTimestamp, first, count);
      runTimestamp = timestamp;
      first = sequence;
      count = 0;
    }
    count += 1;
  }
  runs.push(runTimestamp, first, count);
  return runs;
}

export function jobIdsOf({ partition, runs }: Outcome): string[] {
  const ids: string[] = [];
  for (let index = 0; index < runs.length; index += RUN_NUMBERS) {
    const [timestamp = 0, first = 0, count = 0] = runs.slice(index, index + RUN_NUMBERS);
    for (let sequence = first; sequence < first + count; sequence += 1) ids.push(storedJobId(partition, `${timestamp}:${sequence}`));
  }
  return ids;
}

export class History {
  readonly #keepMs: number;
  /** Oldest first. The entries before `#first` have been dropped, and are removed in bulk because `shift` copies a long array. */
  #entries: { readonly outcome: Outcome; readonly addedAt: number }[] = [];
  #first = 0;
  #weight = 0;

  constructor(keepMs: number) {
    this.#keepMs = keepMs;
  }

  isEmpty(time: number): boolean {
    this.#trim(time);
    return this.#weight === 0;
  }

  list(time: number): Outcome[] {
    this.#trim(time);
    return this.#entries.slice(this.#first).map(({ outcome }) => outcome);
  }

  youngerThan(ageMs: number, time: number): Outcome[] {
    return this.#entries.slice(this.#first).flatMap(({ outcome, addedAt }) => (time - addedAt < ageMs ? [outcome] : []));
  }

  add(outcomes: readonly Outcome[], time: number): void {
    for (const outcome of outcomes) {
      this.#entries.push({ outcome, addedAt: time });
      this.#weight += outcome.weight;
    }
    this.#trim(time);
  }

  /** Removes the results of a partition and returns them. */
  take(partition: number, time: number): Outcome[] {
    const taken = this.list(time).filter((outcome) => outcome.partition === partition);
    for (const { weight } of taken) this.#weight -= weight;
    this.#compact();
    this.#entries = this.#entries.filter(({ outcome }) => outcome.partition !== partition);
    return taken;
  }

  #trim(time: number): void {
    for (let oldest = this.#entries[this.#first]; oldest; oldest = this.#entries[this.#first]) {
      if (this.#weight <= MAX_IDS && time - oldest.addedAt < this.#keepMs) break;
      this.#weight -= oldest.outcome.weight;
      this.#first += 1;
    }
    if (this.#first > this.#entries.length / 2) this.#compact();
  }

  #compact(): void {
    this.#entries = this.#entries.slice(this.#first);
    this.#first = 0;
  }
}

/** Returns the newest outcomes that fit into one frame or registration, as a list of TFinishedJobs. */
export function encodeFinished(outcomes: readonly Outcome[]): Buffer[] {
  const groups = new Map<Outcome | string, { outcome: Outcome; runs: number[] }>();
  let bytes = 0;
  // The answer to a named job is recorded on every stream, but is listed only once.
  for (const outcome of new Set([...outcomes].reverse())) {
    const key = outcome.failure ? outcome : `${outcome.partition} ${outcome.epoch}`;
    if (!groups.has(key)) bytes += encodeGroup(outcome, []).length;
    bytes += sizeOf(outcome.runs);
    if (bytes > MAX_ENCODED_BYTES) break;
    const group = groups.get(key) ?? { outcome, runs: [] };
    for (const number of outcome.runs) group.runs.push(number);
    groups.set(key, group);
  }
  return [...groups.values()].reverse().map(({ outcome, runs }) => encodeGroup(outcome, runs));
}

function sizeOf(runs: readonly number[]): number {
  return (runs.length / RUN_NUMBERS) * RUN_BYTES;
}

function encodeGroup({ partition, epoch, failure }: Outcome, runs: readonly number[]): Buffer {
  const bytes = Buffer.alloc(sizeOf(runs));
  let offset = 0;
  for (const [index, number] of runs.entries()) {
    const isTimestamp = index % RUN_NUMBERS === 0;
    offset = isTimestamp ? bytes.writeBigInt64BE(BigInt(number), offset) : bytes.writeUInt16BE(number, offset);
  }
  return new Writer()
    .i16(F.FINISHED_JOBS_PARTITION_ID, partition)
    .bigint(F.FINISHED_JOBS_EPOCH, epoch)
    .data(F.FINISHED_JOBS_RUNS, bytes)
    .i32(F.FINISHED_JOBS_FAILURE, failure?.kind)
    .i32(F.FINISHED_JOBS_ATTEMPT, failure?.attempt)
    .data(F.FINISHED_JOBS_REASON, failure?.reason)
    .finish();
}
