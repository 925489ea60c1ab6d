// A producer's buffer, and the waits for room and for outcomes.

import { checkData, checkNumber, checkPartition } from "../check";
import { asHQueueError, HQueueError } from "../errors";
import { type Data, encodeMessage, KEY_HEADER } from "../message";
import { type CallOptions, Link } from "../net/link";
import { checkOptions } from "../options";
import { checkSize, type MessageOptions, type Receipt } from "../put";
import type { Session } from "../session";
import { abortable, ignorable, now, within } from "../time";
import { MAX_PAYLOAD_BYTES } from "../wire/framing";
import { Drops } from "./drops";
import { Layout } from "./layout";
import type { Item as Sendable } from "./partition";
import { Sender } from "./sender";
import { type Unseen, Watched } from "./watched";

/** The settings of a {@link Producer}. */
export interface ProducerOptions {
  /** How long a message is retried, up to 5 minutes. By default 60 s. */
  retryForMs?: number | undefined;
  /** `send` waits while this much is unacknowledged. By default 32 MiB. */
  bufferBytes?: number | undefined;
}

/** A message that the producer has accepted. */
export interface Sent {
  /** Resolves when the message is durable. It may be ignored, since a failure is also logged and fails the next `flush`. */
  readonly receipt: Promise<Receipt>;
}

/** Sends messages in batches, keeps the order of each key, and retries without duplicates. `Queue.producer` creates one. */
export interface Producer {
  /**
   * Resolves once the message is in the buffer, which is at once unless that is full. `signal` and `timeoutMs` end only this wait, and the
   * message is then never stored. An aborted send does not count as a failed message. Invalid arguments throw at once.
   *
   * Await each send. If the sends that wait for room add up to 32 MiB, further ones fail with `BUFFER_FULL`.
   */
  send(topic: string, value: Data, options?: MessageOptions): Promise<Sent>;
  /** Waits until all earlier messages are stored or have failed. Rejects if a message has failed that no flush has reported. */
  flush(options?: CallOptions): Promise<void>;
  /** Flushes, and takes no more messages. If the wait is cut short, the remaining messages fail. */
  close(options?: CallOptions): Promise<void>;
}

const DEFAULT_RETRY_MS = 60_000;
/** Half of the time for which a broker recognizes a repeated batch. */
const MAX_RETRY_MS = 300_000;
const DEFAULT_BUFFER_BYTES = 32 << 20;
/** Bounds the memory of an application that does not await `send`. */
const MAX_WAITING_BYTES = 32 << 20;
/** About what a message's promises and bookkeeping take, so that many small messages are bounded too. */
const OVERHEAD_BYTES = 768;

/** Its deadline is set when it enters the buffer. */
interface Item extends Sendable {
  /** Counts the producer's messages in the order in which they were sent. */
  readonly number: number;
  readonly receipt: Watched<Receipt>;
  /** The result of `send`, while the message is not in the buffer. It then tells the application of a failure. */
  admission: Watched<Sent> | undefined;
  reject(error: HQueueError): void;
}

interface Flush {
  readonly lastNumber: number;
  unsettled: number;
  error: HQueueError | undefined;
  done(): void;
}

export class BatchingProducer implements Producer {
  readonly #session: Session;
  readonly #sender: Sender<Item>;
  readonly #drops: Drops;
  readonly #retryForMs: number;
  readonly #bufferBytes: number;
  /** The messages that wait for room, in order, each with the function that ends its wait. */
  readonly #waiting = new Map<Item, () => void>();
  readonly #flushes = new Set<Flush>();
  #usedBytes = 0;
  #waitingBytes = 0;
  #lastNumber = 0;
  #unsettled = 0;
  #unreported: HQueueError | undefined;
  #unseen: Unseen | undefined;
  #closing: Promise<void> | undefined;

  constructor(session: Session, queue: string, options: ProducerOptions) {
    this.#retryForMs = checkNumber("retryForMs", options.retryForMs ?? DEFAULT_RETRY_MS, 0, MAX_RETRY_MS);
    this.#bufferBytes = checkNumber("bufferBytes", options.bufferBytes ?? DEFAULT_BUFFER_BYTES, 1);
    this.#session = session;
    this.#drops = new Drops(session.log, queue);
    const first = new Link(session.brokers);
    this.#sender = new Sender({
      layout: new Layout(queue, first),
      first,
      retries: new Link(session.brokers),
      timeoutMs: session.brokers.settings.timeoutMs,
      sendsJobs: false,
      settle: (items, error) => this.#release(items, error),
    });
    session.producers.add(this);
  }

  send(topic: string, value: Data, options: MessageOptions = {}): Promise<Sent> {
    checkOptions("send", options);
    const encoded = encodeMessage(topic, value, options.headers, options.key === undefined ? undefined : checkData("key", options.key));
    const key = options.key?.length ? options.key : options.headers?.[KEY_HEADER];
    const partition = options.partition === undefined ? undefined : checkPartition(options.partition);
    checkTimeout(options);
    if (options.signal?.aborted) return ignorable(Promise.reject(options.signal.reason));
    this.#lastNumber += 1;
    this.#unsettled += 1;
    let resolve!: Item["resolve"];
    let reject!: Item["reject"];
    const receipt = new Watched<Receipt>((onStored, onFailed) => {
      resolve = onStored;
      reject = onFailed;
    });
    const item: Item = {
      number: this.#lastNumber,
      encoded,
      key: key?.length ? Buffer.from(key) : undefined,
      partition,
      deadline: 0,
      batch: undefined,
      receipt,
      admission: undefined,
      resolve,
      reject,
    };
    if (this.#waiting.size === 0 && this.#usedBytes < this.#bufferBytes && !this.#closing && encoded.length <= MAX_PAYLOAD_BYTES) {
      this.#admit(item);
      return Promise.resolve({ receipt });
    }
    let follow!: (outcome: Promise<Sent>) => void;
    const admission = new Watched<Sent>((settle) => (follow = settle));
    item.admission = admission;
    follow(this.#waitOrRefuse(item, options));
    return admission;
  }

  flush(options: CallOptions = {}): Promise<void> {
    return ignorable(this.#flush(checkOptions("flush", options)));
  }

  forgetSeen(): void {
    this.#unreported = this.#unseen?.count ? this.#unseen.error : undefined;
  }

  close(options: CallOptions = {}): Promise<void> {
    checkTimeout(checkOptions("close", options));
    // A later call can still cut the wait short.
    const closing = ignorable(this.#close(options, this.#closing));
    this.#closing ??= closing;
    return closing;
  }

  async #waitOrRefuse(item: Item, options: CallOptions): Promise<Sent> {
    const sent = { receipt: item.receipt };
    try {
      checkSize(item.encoded);
      if (this.#closing) throw new HQueueError("CLOSED", "the producer is closed");
      if (this.#waitingBytes >= MAX_WAITING_BYTES) {
        throw new HQueueError("BUFFER_FULL", "the buffer is full, and too many sends are waiting: await each send", { retryable: true });
      }
    } catch (error) {
      this.#settle([item], asHQueueError(error));
      throw error;
    }
    this.#waitingBytes += cost(item);
    const admitted = new Promise<void>((resolve) => this.#waiting.set(item, resolve));
    try {
      await limited(Promise.race([admitted, item.receipt.unwatched()]), options, "the producer's buffer stayed full");
    } catch (error) {
      // The message may have found room after the wait was cut short, and is then being sent.
      if (item.deadline > 0) return sent;
      const isAborted = options.signal?.aborted && error === options.signal.reason;
      if (this.#leaveLine(item)) this.#settle([item], isAborted ? undefined : asHQueueError(error));
      throw error;
    }
    return sent;
  }

  #admit(item: Item): void {
    item.admission = undefined;
    item.deadline = now() + this.#retryForMs;
    this.#usedBytes += cost(item);
    this.#sender.add(item);
  }

  #leaveLine(item: Item): boolean {
    if (!this.#waiting.delete(item)) return false;
    this.#waitingBytes -= cost(item);
    return true;
  }

  /** Frees the room of messages that have their outcome. */
  #release(items: Item[], error: HQueueError | undefined): void {
    for (const item of items) this.#usedBytes -= cost(item);
    for (const [item, admitted] of this.#waiting) {
      if (this.#usedBytes >= this.#bufferBytes) break;
      this.#leaveLine(item);
      this.#admit(item);
      admitted();
    }
    this.#settle(items, error);
  }

  #settle(items: Item[], error: HQueueError | undefined): void {
    if (items.length === 0) return;
    this.#unsettled -= items.length;
    if (error) {
      if (!this.#unseen?.count) this.#unseen = { count: 0, error };
      for (const item of items) {
        item.reject(error);
        (item.admission ?? item.receipt).countIn(this.#unseen);
      }
      this.#unreported ??= error;
      this.#drops.add(items.length, error);
    }
    for (const flush of this.#flushes) {
      const covered = items.filter((item) => item.number <= flush.lastNumber).length;
      if (covered > 0) flush.error ??= error;
      flush.unsettled -= covered;
      if (flush.unsettled <= 0) flush.done();
    }
  }

  async #flush(options: CallOptions): Promise<void> {
    checkTimeout(options);
    let flush!: Flush;
    const settled = new Promise<void>((done) => {
      flush = { lastNumber: this.#lastNumber, unsettled: this.#unsettled, error: this.#unreported, done };
    });
    this.#flushes.add(flush);
    try {
      if (flush.unsettled > 0) await limited(settled, options, "the producer's messages were not stored in time");
    } finally {
      this.#flushes.delete(flush);
    }
    const error = flush.error ?? this.#unreported;
    this.#unreported = undefined;
    this.#unseen = undefined;
    if (error) throw error;
  }

  async #close(options: CallOptions, earlier: Promise<void> | undefined): Promise<void> {
    try {
      await (earlier && this.#unsettled === 0 ? undefined : this.#flush(options));
    } finally {
      const unsent = [...this.#waiting.keys()].filter((item) => this.#leaveLine(item));
      const text = "the producer was closed before the message was stored";
      this.#settle(this.#sender.close(), new HQueueError("CLOSED", text, { maybeStored: true }));
      this.#settle(unsent, new HQueueError("CLOSED", text));
      this.#drops.writeRemaining();
      this.#session.producers.delete(this);
    }
  }
}

function cost(item: Item): number {
  return item.encoded.length + OVERHEAD_BYTES;
}

function checkTimeout(options: CallOptions): void {
  if (options.timeoutMs !== undefined) checkNumber("timeoutMs", options.timeoutMs, 0);
}

function limited<T>(work: Promise<T>, options: CallOptions, timeoutText: string): Promise<T> {
  return within(abortable(work, options.signal), options.timeoutMs, () => new HQueueError("TIMEOUT", timeoutText, { retryable: true }));
}
