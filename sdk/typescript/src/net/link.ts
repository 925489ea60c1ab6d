// A connection to any configured broker, which is opened on first use and replaced when it fails.

import { checkNumber } from "../check";
import { hasCode, HQueueError } from "../errors";
import { ignorable, now, within } from "../time";
import type { Struct } from "../wire/reader";
import { type Brokers, NO_ARGUMENTS } from "./brokers";
import type { CallLimits, Connection } from "./connection";
import { retry } from "./retries";

/** Limits how long a call waits. */
export interface CallOptions {
  /** Ends the wait, and rejects with the signal's reason. A request that was already sent may still take effect. */
  signal?: AbortSignal | undefined;
  /** How long the call may take, including its retries. */
  timeoutMs?: number | undefined;
}

/** A load balancer may have forgotten a connection that was idle for longer. A ping gets as long to prove otherwise. */
const TRUSTED_MS = 2000;
/** A healthy broker answers these quickly. Other calls can take long, and a repeat would only start their work again. */
const QUICK_METHODS = new Set(["publish", "getQueueLocations", "describeQueue", "getJobStatus"]);

export function noAnswer(): HQueueError {
  return new HQueueError("TIMEOUT", "no broker answered in time", { retryable: true });
}

export class Link {
  readonly #brokers: Brokers;
  readonly #reorders: boolean;
  #connection: Connection | undefined;
  #opening: Promise<Connection> | undefined;
  /** The connection of the latest call that is not repeatable. */
  #ordered: Connection | undefined;
  #answeredAt = -Infinity;
  #isClosed = false;

  /** With `reorders`, a put that waits for its partition delays no other call. */
  constructor(brokers: Brokers, { reorders = false } = {}) {
    this.#brokers = brokers;
    this.#reorders = reorders;
  }

  /** Retries while no broker can serve the call. One that may have taken effect is sent again only if it is repeatable. */
  call(method: string, args: Buffer, isRepeatable: boolean, options: CallOptions): Promise<Struct> {
    return this.retrying(isRepeatable, options, async (connection, deadline, limits) => {
      if (!isRepeatable) {
        // A plain put or a cancel must not overtake those that still wait on a retired connection.
        const earlier = this.#ordered;
        if (earlier && earlier !== connection && !earlier.isIdle) await within(earlier.closed, deadline - now(), noAnswer);
        this.#ordered = connection;
      }
      return connection.call(method, args, deadline, QUICK_METHODS.has(method) ? limits : { ...limits, patienceMs: Infinity });
    });
  }

  retrying<T>(
    isRepeatable: boolean,
    { signal, timeoutMs = this.#brokers.settings.timeoutMs }: CallOptions,
    work: (connection: Connection, deadline: number, limits: CallLimits) => Promise<T>,
  ): Promise<T> {
    return retry(checkNumber("timeoutMs", timeoutMs, 0), isRepeatable ? Infinity : 0, signal, (deadline, limits) => {
      return this.once(deadline, (connection) => work(connection, deadline, limits));
    });
  }

  /** Makes one attempt, and a second if the token of the connection has been replaced. */
  async once<T>(deadline: number, work: (connection: Connection, deadline: number) => Promise<T>, mayRenew = true): Promise<T> {
    const connection = this.#trusted() ?? (await this.#acquire(deadline));
    try {
      const result = await work(connection, deadline);
      this.#answeredAt = connection.lastHeard;
      return result;
    } catch (error) {
      if (!(error instanceof HQueueError)) throw error;
      const isBrokerBad = error.code === "NETWORK" || error.code === "TIMEOUT" || error.reason === "NO_SESSION";
      // A broker that keeps answering other calls is only waiting for the partition's owner, which may be the next broker.
      const isAnswering = this.#reorders && error.code === "TIMEOUT" && now() - this.#answeredAt < TRUSTED_MS;
      if (isBrokerBad && !isAnswering) this.#brokers.avoid(connection.address);
      if (isBrokerBad || error.code === "UNAUTHENTICATED") connection.retire();
      if (mayRenew && hasCode(error, "UNAUTHENTICATED")) return this.once(deadline, work, false);
      throw error;
    }
  }

  /** Like `once`, for a call that changes nothing. On an idle connection, it shares a round trip with the ping. */
  async lookUp<T>(deadline: number, work: (connection: Connection) => Promise<T>): Promise<T> {
    const idle = this.#connection;
    if (!idle?.isUsable || this.#trusted()) return this.once(deadline, work);
    const checked = this.#acquire(deadline);
    const early = ignorable(work(idle));
    await checked;
    return this.once(deadline, (connection) => (connection === idle ? early : work(connection)));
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
    return within(this.#opening, deadline - now(), noAnswer);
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
      if (this.#reorders) void this.#connection.reorderReplies(now() + this.#brokers.settings.connectTimeoutMs);
    }
    if (this.#connection && !this.#isClosed) return this.#connection;
    this.#connection?.close();
    throw new HQueueError("CLOSED", "the client is closed");
  }
}
