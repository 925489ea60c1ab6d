// Reads stored messages, one partition after the other.

import { hasCode, HQueueError } from "./errors";
import * as F from "./fields";
import { Filter, type FilterOptions } from "./filter";
import { encodeId, type Position, positionId, successor } from "./id";
import { type Message, ReceivedMessage } from "./message";
import { identify } from "./net/brokers";
import type { Connection } from "./net/connection";
import type { CallOptions, Link } from "./net/link";
import { RESULT, resultOf } from "./wire/framing";
import { Writer } from "./wire/writer";

/** Selects the messages of a scan. `timeoutMs` applies to each page of messages. */
export interface ScanOptions extends FilterOptions, CallOptions {
  /** Inclusive. By default the oldest message. */
  start?: Position | undefined;
  /** Exclusive. By default the scan ends at the newest message. */
  stop?: Position | undefined;
  /** By default a scan that had to skip damaged messages throws `DAMAGED` after the last readable one. */
  skipDamaged?: boolean | undefined;
}

const PAGE_MESSAGES = 1000;

/** A scanner exists only on the broker that opened it. */
interface Scanner {
  connection: Connection;
  id: number;
  damaged: number;
}

export class Scan {
  readonly #queue: string;
  readonly #options: ScanOptions;
  readonly #filter: Filter;
  readonly #start: string;
  readonly #stop: Buffer | undefined;
  #scanner: Scanner | undefined;
  #queueCreatedMs: number | undefined;
  #damaged = 0;

  constructor(queue: string, options: ScanOptions) {
    this.#queue = queue;
    this.#options = options;
    this.#filter = new Filter(options);
    this.#start = positionId(options.start ?? "earliest");
    this.#stop = options.stop === undefined ? undefined : encodeId(positionId(options.stop));
  }

  async *read(link: Link): AsyncGenerator<Message, void> {
    try {
      for (const partition of await this.#partitions(link)) {
        let from = this.#start;
        for (;;) {
          const page = await link.retrying(true, this.#options, (connection, deadline) =>
            this.#page(connection, deadline, partition, from),
          );
          const last = page.at(-1);
          if (!last) break;
          from = successor(last.id);
          for (const message of page) {
            this.#options.signal?.throwIfAborted();
            yield message;
          }
        }
        this.#closeScanner();
      }
    } finally {
      this.#closeScanner();
    }
    if (this.#damaged > 0 && !this.#options.skipDamaged) {
      throw new HQueueError("DAMAGED", `the scan of queue ${this.#queue} skipped ${this.#damaged} damaged messages`);
    }
  }

  async #partitions(link: Link): Promise<Iterable<number>> {
    if (this.#filter.partitions.length > 0) return this.#filter.partitions;
    const args = new Writer().data(F.GET_QUEUE_LOCATIONS_ARGS_QUEUE_NAME, this.#queue).finish();
    return (await link.call("getQueueLocations", args, true, this.#options)).texts(RESULT).keys();
  }

  async #page(connection: Connection, deadline: number, partition: number, from: string): Promise<Message[]> {
    const earlier = this.#scanner?.connection === connection ? this.#scanner : undefined;
    const scanner = earlier ?? (await this.#open(connection, deadline, partition, from));
    this.#scanner = scanner;
    const listArgs = new Writer()
      .i32(F.MESSAGE_SCANNER_GET_LIST_ARGS_ID, scanner.id)
      .i32(F.MESSAGE_SCANNER_GET_LIST_ARGS_NB_MESSAGES, PAGE_MESSAGES);
    const reportArgs = new Writer().i32(F.MESSAGE_SCANNER_REPORT_ARGS_ID, scanner.id);
    try {
      const list = await connection.call("messageScannerGetList", listArgs.finish(), deadline);
      // The count ends with the scanner, so it is read after every page.
      const report = resultOf(await connection.call("messageScannerReport", reportArgs.finish(), deadline));
      const damaged = report.number(F.SCAN_REPORT_DAMAGED) ?? 0;
      this.#damaged += damaged - scanner.damaged;
      scanner.damaged = damaged;
      return list.structs(RESULT).map((message) => new ReceivedMessage(message, partition, 1));
    } catch (error) {
      this.#closeScanner();
      // The broker closes a scanner while the application is slow.
      if (earlier && hasCode(error, "NOT_FOUND")) return this.#page(connection, deadline, partition, from);
      throw error;
    }
  }

  async #open(connection: Connection, deadline: number, partition: number, from: string): Promise<Scanner> {
    const { queueCreatedMs } = await identify(connection, this.#queue, deadline);
    this.#queueCreatedMs ??= queueCreatedMs;
    // A scan that continued in another queue of the same name would seem complete.
    if (queueCreatedMs !== undefined && queueCreatedMs !== this.#queueCreatedMs) {
      throw new HQueueError("NOT_FOUND", `queue ${this.#queue} was dropped and created again during the scan`);
    }
    const scan = new Writer()
      .struct(F.MESSAGE_SCAN_START_ID, encodeId(from))
      .struct(F.MESSAGE_SCAN_STOP_ID, this.#stop)
      .dataList(F.MESSAGE_SCAN_TOPICS, this.#filter.topics)
      .struct(F.MESSAGE_SCAN_FILTER, this.#filter.conditions);
    const args = new Writer()
      .data(F.MESSAGE_SCANNER_OPEN_ARGS_QUEUE_NAME, this.#queue)
      .i16(F.MESSAGE_SCANNER_OPEN_ARGS_PARTITION_ID, partition)
      .struct(F.MESSAGE_SCANNER_OPEN_ARGS_MESSAGE_SCAN, scan.finish());
    const reply = await connection.call(this.#filter.method("messageScannerOpen"), args.finish(), deadline);
    return { connection, id: reply.number(RESULT) ?? 0, damaged: 0 };
  }

  /** Nothing waits for this, because the broker also closes an unused scanner by itself. */
  #closeScanner(): void {
    const scanner = this.#scanner;
    this.#scanner = undefined;
    scanner?.connection.notify("messageScannerClose", new Writer().i32(F.MESSAGE_SCANNER_CLOSE_ARGS_ID, scanner.id).finish());
  }
}
