// Enqueues the jobs of an iterable in chunks. It fills one chunk while the previous one is in flight.

import { describe } from "../errors";
import { abortable, soon } from "../time";
import { errorOf, notSent, type Outgoing, textOf, type Way } from "./outgoing";
import type { Job } from "./task";

/** Large enough for a sync to be a small part of the cost, and small enough not to hold up the event loop. */
const CHUNK_JOBS = 1000;
const CHUNK_BYTES = 1 << 20;

/** A job of `enqueueMany` that is not known to be stored. */
export interface JobFailure {
  /** Its position in the iterable, from 0. */
  readonly index: number;
  /** The job, which can be passed to `enqueueMany` again. */
  readonly job: Job;
  /** Why it failed. */
  readonly error: unknown;
  /** Whether it may be stored despite the error. */
  readonly maybeStored: boolean;
}

/** `enqueueMany` has stopped early. Its `cause` is what the iterable threw, or else the first error. */
export class EnqueueManyError extends Error {
  override readonly name = "EnqueueManyError";
  /**
   * How many jobs were taken from the iterable. All of them are stored, except those in `failures`. A job in a transaction is stored only
   * if that commits.
   */
  readonly taken: number;
  /** In the order of the iterable. */
  readonly failures: readonly JobFailure[];

  constructor(taken: number, failures: readonly JobFailure[], cause: unknown) {
    const fate = failures.some(({ job }) => job?.options?.transaction) ? "are stored only if their transaction commits" : "are stored";
    super(`enqueueMany stopped after taking ${taken} jobs, of which ${taken - failures.length} ${fate}: ${describe(cause)}`, { cause });
    this.taken = taken;
    this.failures = failures;
  }
}

interface Entry {
  readonly index: number;
  readonly job: Job;
  readonly outgoing: Outgoing;
  readonly goesAlone: boolean;
}

/** Jobs that can be sent at the same time without changing the order of any key or name. */
class Chunk {
  readonly entries: Entry[] = [];
  /** How the immediate jobs of each key are sent. */
  readonly #ways = new Map<string, Way>();
  readonly #slots = new Set<string>();
  #bytes = 0;

  /** Returns whether the job fits. The first one always does. */
  add(entry: Entry): boolean {
    const { outgoing } = entry;
    const first = this.entries[0]?.outgoing;
    const bytes = this.#bytes + outgoing.message.length;
    const isFull = this.entries.length === CHUNK_JOBS || bytes > CHUNK_BYTES;
    if (first && (isFull || first.options.transaction !== outgoing.options.transaction)) return false;
    if (first && (entry.goesAlone || this.entries[0]?.goesAlone)) return false;
    const { naming, options } = outgoing;
    if (naming && this.#slots.has(naming.slot)) return false;
    // A named job without a time is released at once, so it could overtake the other jobs of its key.
    const key = naming && !options.delayMs && !options.deliverAt ? textOf(outgoing.key) : outgoing.orderKey;
    if (key !== undefined) {
      if ((this.#ways.get(key) ?? outgoing.way) !== outgoing.way) return false;
      this.#ways.set(key, outgoing.way);
    }
    if (naming) this.#slots.add(naming.slot);
    this.#bytes = bytes;
    this.entries.push(entry);
    return true;
  }
}

/** One call of `enqueueMany`. */
export class Many {
  readonly #prepare: (job: Job) => Outgoing;
  readonly #store: (jobs: Outgoing[]) => Promise<unknown>;
  /** Gets the id of each stored job at the job's index, if the caller wants them. */
  readonly #ids: string[] | undefined;
  readonly #failures: JobFailure[] = [];
  #chunk = new Chunk();
  /** The job that did not fit into the chunk. Reading waits until it has room. */
  #overflow: Entry | undefined;
  #inFlight: Promise<void> | undefined;
  #taken = 0;
  #isStopped = false;
  #isFromArray = false;

  constructor(prepare: (job: Job) => Outgoing, store: (jobs: Outgoing[]) => Promise<unknown>, ids?: string[]) {
    this.#prepare = prepare;
    this.#store = store;
    this.#ids = ids;
  }

  async run(jobs: Iterable<Job> | AsyncIterable<Job>, signal: AbortSignal | undefined): Promise<number> {
    this.#isFromArray = Array.isArray(jobs);
    const [read] = await Promise.allSettled([abortable(this.#read(jobs, signal), signal)]);
    this.#send();
    while (this.#inFlight) await this.#inFlight;
    if (read.status === "fulfilled" && !this.#isStopped) return this.#taken;
    const error = notSent();
    for (const entry of [...this.#chunk.entries, this.#overflow]) {
      if (entry) this.#failures.push({ index: entry.index, job: entry.job, error, maybeStored: false });
    }
    this.#failures.sort((one, other) => one.index - other.index);
    throw new EnqueueManyError(this.#taken, this.#failures, read.status === "rejected" ? read.reason : this.#failures[0]?.error);
  }

  async #read(jobs: Iterable<Job> | AsyncIterable<Job>, signal: AbortSignal | undefined): Promise<void> {
    signal?.throwIfAborted();
    if (Symbol.asyncIterator in jobs) {
      for await (const job of jobs) {
        signal?.throwIfAborted();
        // The jobs of a slow source must not wait for a full chunk.
        if (this.#chunk.entries.length === 0) soon(() => this.#send());
        if (!this.#take(job)) await this.#makeRoom();
        signal?.throwIfAborted();
        if (this.#isStopped) return;
      }
    } else {
      // `for await` would cost three promises for each job.
      for (const job of jobs) {
        if (!this.#take(job)) await this.#makeRoom();
        signal?.throwIfAborted();
        if (this.#isStopped) return;
      }
    }
  }

  /** Returns whether the job had room in the chunk. */
  #take(job: Job): boolean {
    const index = this.#taken;
    this.#taken += 1;
    try {
      const outgoing = this.#prepare(job);
      const entry = { index, job, outgoing, goesAlone: this.#goesAlone(outgoing) };
      if (!this.#chunk.add(entry)) this.#overflow = entry;
      return !this.#overflow;
    } catch (error) {
      this.#failures.push({ index, job, error, maybeStored: false });
      throw error;
    }
  }

  #goesAlone({ naming }: Outgoing): boolean {
    // Any other iterable may cancel or replace a job that it has given.
    return naming !== undefined && !this.#isFromArray;
  }

  async #makeRoom(): Promise<void> {
    if (this.#inFlight) await this.#inFlight;
    else this.#send();
    // The chunk is written in the next turn of the event loop.
    await new Promise<void>((resolve) => soon(resolve));
  }

  /** Sends the chunk if it is its turn. The next one follows as soon as this one is stored. */
  #send(): void {
    const { entries } = this.#chunk;
    if (this.#inFlight || this.#isStopped || entries.length === 0) return;
    this.#chunk = new Chunk();
    if (this.#overflow) this.#chunk.add(this.#overflow);
    this.#overflow = undefined;
    this.#inFlight = this.#storeChunk(entries).then(() => {
      this.#inFlight = undefined;
      this.#send();
    });
  }

  async #storeChunk(entries: Entry[]): Promise<void> {
    try {
      await this.#store(entries.map((entry) => entry.outgoing));
    } catch (error) {
      for (const { outgoing } of entries) outgoing.error = error;
    }
    for (const { index, job, outgoing } of entries) {
      const id = outgoing.receipt?.jobId;
      if (this.#ids && id) this.#ids[index] = id;
      if (outgoing.receipt) continue;
      this.#isStopped = true;
      this.#failures.push({ index, job, error: errorOf(outgoing), maybeStored: outgoing.maybeStored });
    }
  }
}
