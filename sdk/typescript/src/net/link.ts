// A connection to any configured broker, which is opened on first use and replaced when it fails.

import { checkNumber } from "../check";
import { hasCode, HQueueError, isTransient, withMaybeStored } from "../errors";
import { abortable, backoffMs, now, sleep, within } from "../time";
import type { Struct } from "../wire/reader";
import { type Brokers, NO_ARGUMENTS } from "./brokers";
import type { Connection } from "./connection";

export interface CallOptions {
  /** Ends the wait, and rejects with the signal's reason. A request that was already sent may still take effect. */
  signal?: AbortSignal | undefined;
  /** How long the call may take, including its retries. */
  timeoutMs?: number | undefined;
}

/** A load balancer may have forgotten a connection that was idle for longer. A ping gets as long to prove otherwise. */
const TRUSTED_MS = 2000;

export class Link {
  readonly #brokers: Brokers;
  #connection: Connection | undefined;
  #opening: Promise<Connection> | undefined;
  #isClosed = false;

  constructor(brokers: Brokers) {
    this.#brokers = brokers;
  }

  /** Retries while no broker can serve the call. One that may have taken effect is sent again only if it is repeatable. */
  call(method: string, args: Buffer, isRepeatable: boolean, options: CallOptions): Promise<Struct> {
    return this.retrying(isRepeatable, options, (connection, deadline) => connection.call(method, args, deadline, options.signal));
  }

  async retrying<T>(
    isRepeatable: boolean,
    options: CallOptions,
    work: (connection: Connection, deadline: number) => Promise<T>,
  ): Promise<T> {
    const { signal, timeoutMs = this.#brokers.settings.timeoutMs } = options;
    const deadline = now() + checkNumber("timeoutMs", timeoutMs, 0);
    let maybeStored = false;
    for (let failures = 1; ; failures += 1) {
      signal?.throwIfAborted();
      try {
        return await abortable(this.once(deadline, work), signal);
      } catch (error) {
        if (!(error instanceof HQueueError)) throw error;
        maybeStored ||= error.maybeStored;
        const pause = backoffMs(failures);
        if (!isTransient(error) || (maybeStored && !isRepeatable) || now() + pause >= deadline) throw withMaybeStored(error, maybeStored);
        await sleep(pause, signal);
      }
    }
  }

  /** Makes one attempt, and a second if the token of the connection has been replaced. */
  async once<T>(deadline: number, work: (connection: Connection, deadline: number) => Promise<T>, mayRenew = true): Promise<T> {
    const connection = this.#trusted() ?? (await this.#acquire(deadline));
    try {
      return await work(connection, deadline);
    } catch (error) {
      if (!(error instanceof HQueueError)) throw error;
      const isBrokerBad = error.code === "NETWORK" || error.code === "TIMEOUT" || error.reason === "NO_SESSION";
      if (isBrokerBad) this.#brokers.avoid(connection.address);
      if (isBrokerBad || error.code === "UNAUTHENTICATED") connection.retire();
      if (mayRenew && hasCode(error, "UNAUTHENTICATED")) return this.once(deadline, work, false);
      throw error;
    }
  }

  /** Lets the calls in flight finish. */
  close(): void {
    this.#isClosed = true;
    this.#connection?.retire();
  }

  /** Fails the calls in flight. */
  destroy(): void {
    this.#isClosed = true;
    this.#connection?.close();
  }

  #trusted(): Connection | undefined {
    const connection = this.#connection;
    if (this.#opening || !connection?.isUsable) return undefined;
    return !connection.isIdle || now() - connection.lastHeard < TRUSTED_MS ? connection : undefined;
  }

  #acquire(deadline: number): Promise<Connection> {
    this.#opening ??= this.#open().finally(() => (this.#opening = undefined));
    return within(this.#opening, deadline - now(), () => new HQueueError("TIMEOUT", "no broker answered in time", { retryable: true }));
  }

  async #open(): Promise<Connection> {
    const idle = this.#connection;
    if (idle?.isUsable) {
      await idle.call("ping", NO_ARGUMENTS, now() + TRUSTED_MS).catch(() => idle.close());
      if (idle.isUsable) return idle;
    }
    if (!this.#isClosed) {
      this.#connection = await this.#brokers.connect();
      this.#brokers.watch(this.#connection);
    }
    if (this.#connection && !this.#isClosed) return this.#connection;
    this.#connection?.close();
    throw new HQueueError("CLOSED", "the client is closed");
  }
}
