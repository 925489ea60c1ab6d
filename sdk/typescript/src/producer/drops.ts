// Reports the messages that a producer could not store. Many applications never look at a message's result.

import type { HQueueError } from "../errors";
import type { Log } from "../log";
import { startTimer } from "../time";

/** Keeps an outage from flooding the log. */
const QUIET_MS = 10_000;

export class Drops {
  readonly #log: Log;
  readonly #queue: string;
  #count = 0;
  #last: HQueueError | undefined;
  #isQuiet = false;

  constructor(log: Log, queue: string) {
    this.#log = log;
    this.#queue = queue;
  }

  add(count: number, error: HQueueError): void {
    this.#count += count;
    this.#last = error;
    if (!this.#isQuiet) this.#writeAndPause();
    this.#log.report(error);
  }

  writeRemaining(): void {
    if (this.#count === 0) return;
    const messages = this.#count === 1 ? "message" : "messages";
    this.#log.write("error", `the producer of queue ${this.#queue} dropped ${this.#count} ${messages}: ${this.#last?.message}`);
    this.#count = 0;
  }

  #writeAndPause(): void {
    this.#isQuiet = this.#count > 0;
    if (this.#isQuiet) startTimer(QUIET_MS, () => this.#writeAndPause(), { ref: false });
    this.writeRemaining();
  }
}
