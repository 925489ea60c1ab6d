// The operations on one queue.

import { checkPartition, checkText } from "./check";
import { hasCode, HQueueError } from "./errors";
import * as F from "./fields";
import { encodeId } from "./id";
import type { Data, Message } from "./message";
import { type CallOptions, Link } from "./net/link";
import { checkOptions } from "./options";
import { BatchingProducer, type Producer, type ProducerOptions } from "./producer/producer";
import { decodeReceipt, encodeCancel, encodePut, type PutOptions, type Receipt } from "./put";
import { Scan, type ScanOptions } from "./scan";
import type { Session } from "./session";
import { decodeExplanation, decodeLag, decodeSchedule, type Explanation, type Lag, type Schedule } from "./status";
import { RESULT, resultOf } from "./wire/framing";
import { Writer } from "./wire/writer";
import type { Handler } from "./worker/runner";
import type { SubscribeOptions } from "./worker/subscription";
import { startWorker, type Worker } from "./worker/worker";

/** The operations on one queue. `Client.queue` and `Client.ensureQueue` return it. */
export interface Queue {
  /** The queue's name. */
  readonly name: string;
  /** Stores one message, and resolves when it is durable. Concurrent puts share one connection. */
  put(topic: string, value: Data, options?: PutOptions): Promise<Receipt>;
  /** Creates a producer, which sends messages in batches and retries without duplicates. Reuse it. */
  producer(options?: ProducerOptions): Producer;
  /** Cancels a delayed put or a schedule, and returns whether it was pending. */
  cancel(put: Receipt | { handle: string } | { name: string; key?: Data | undefined }, options?: CallOptions): Promise<boolean>;
  /** Says what has happened to a message or a delayed put, for each subscriber. */
  explain(message: Receipt | { partition: number; id: string } | { handle: string }, options?: CallOptions): Promise<Explanation>;
  /** Returns a subscriber's backlog. Rejects with `NOT_FOUND` if there is no such subscriber. */
  lag(subscriber: string, options?: CallOptions): Promise<Lag>;
  /** Lists the stored schedules. One that comes due meanwhile may be listed twice. */
  schedules(options?: CallOptions): AsyncIterableIterator<Schedule>;
  /** Reads the stored messages without consuming them, one partition after the other. */
  scan(options?: ScanOptions): AsyncIterableIterator<Message>;
  /** Starts a worker, and resolves once it is attached to a broker. The subscriber is created if it is new. */
  subscribe(subscriber: string, handler: Handler, options?: SubscribeOptions): Promise<Worker>;
}

/** The most that a broker returns. */
const SCHEDULES_PER_PAGE = 1000;

export class SessionQueue implements Queue {
  readonly name: string;
  readonly #session: Session;

  constructor(session: Session, name: string) {
    this.name = name;
    this.#session = session;
  }

  async put(topic: string, value: Data, options: PutOptions = {}): Promise<Receipt> {
    const { method, args, isRepeatable } = encodePut(this.name, topic, value, checkOptions("put", options));
    return decodeReceipt(resultOf(await this.#session.puts.call(method, args, isRepeatable, options)));
  }

  producer(options: ProducerOptions = {}): Producer {
    this.#session.checkOpen();
    return new BatchingProducer(this.#session, this.name, checkOptions("producer", options));
  }

  /** It uses the connection of the puts, so that it cannot overtake the put that it cancels. */
  async cancel(put: { handle?: string | undefined; name?: string; key?: Data | undefined }, options: CallOptions = {}): Promise<boolean> {
    checkOptions("cancel", options);
    if (put.name !== undefined) {
      const args = encodeCancel(this.name, put.name, put.key ?? "");
      return (await this.#session.puts.call("cancelNamed", args, false, options)).bool(RESULT);
    }
    if (!put.handle) throw new TypeError("cancel takes { name, key }, { handle }, or the receipt of a delayed put");
    const args = new Writer().data(F.CANCEL_DELAYED_ARGS_QUEUE_NAME, this.name).data(F.CANCEL_DELAYED_ARGS_HANDLE, put.handle);
    try {
      await this.#session.puts.call("cancelDelayed", args.finish(), false, options);
      return true;
    } catch (error) {
      if (hasCode(error, "NOT_FOUND")) return false;
      throw error;
    }
  }

  async explain(message: Partial<Receipt>, options: CallOptions = {}): Promise<Explanation> {
    checkOptions("explain", options);
    const args = new Writer();
    if (message.id !== undefined && message.partition !== undefined) {
      args.data(F.EXPLAIN_MESSAGE_ARGS_QUEUE_NAME, this.name).i16(F.EXPLAIN_MESSAGE_ARGS_PARTITION_ID, checkPartition(message.partition));
      args.struct(F.EXPLAIN_MESSAGE_ARGS_ID, encodeId(message.id)).data(F.EXPLAIN_MESSAGE_ARGS_SUBSCRIBER, "");
      return decodeExplanation(resultOf(await this.#session.queries.call("explainMessage", args.finish(), true, options)));
    }
    if (!message.handle) throw new TypeError("explain takes a receipt, a message, { partition, id } or { handle }");
    args.data(F.EXPLAIN_DELAYED_ARGS_QUEUE_NAME, this.name).data(F.EXPLAIN_DELAYED_ARGS_HANDLE, message.handle);
    args.data(F.EXPLAIN_DELAYED_ARGS_SUBSCRIBER, "");
    return decodeExplanation(resultOf(await this.#session.queries.call("explainDelayed", args.finish(), true, options)));
  }

  async lag(subscriber: string, options: CallOptions = {}): Promise<Lag> {
    checkOptions("lag", options);
    const args = new Writer()
      .data(F.SUBSCRIBER_STATUS_ARGS_QUEUE_NAME, this.name)
      .data(F.SUBSCRIBER_STATUS_ARGS_SUBSCRIBER, checkText("subscriber", subscriber));
    const status = resultOf(await this.#session.queries.call("subscriberStatus", args.finish(), true, options));
    const [subscription] = status.structs(F.QUEUE_STATUS_SUBSCRIPTIONS);
    if (!subscription) throw new HQueueError("NOT_FOUND", `queue ${this.name} has no subscriber ${subscriber}`);
    return decodeLag(subscription);
  }

  async *schedules(options: CallOptions = {}): AsyncIterableIterator<Schedule> {
    checkOptions("schedules", options);
    let after: string | undefined = "";
    while (after !== undefined) {
      const args: Writer = new Writer()
        .data(F.LIST_SCHEDULES_ARGS_QUEUE_NAME, this.name)
        .data(F.LIST_SCHEDULES_ARGS_AFTER_HANDLE, after)
        .i32(F.LIST_SCHEDULES_ARGS_LIMIT, SCHEDULES_PER_PAGE);
      const page = (await this.#session.queries.call("listSchedules", args.finish(), true, options)).structs(RESULT);
      yield* page.map(decodeSchedule);
      after = page.at(-1)?.text(F.DELAYED_PUT_HANDLE);
    }
  }

  async *scan(options: ScanOptions = {}): AsyncIterableIterator<Message> {
    checkOptions("scan", options);
    this.#session.checkOpen();
    const link = new Link(this.#session.brokers);
    this.#session.scans.add(link);
    try {
      yield* new Scan(this.name, options).read(link);
    } finally {
      this.#session.scans.delete(link);
      link.close();
    }
  }

  subscribe(subscriber: string, handler: Handler, options: SubscribeOptions = {}): Promise<Worker> {
    return startWorker(this.#session, this.name, subscriber, handler, options);
  }
}
