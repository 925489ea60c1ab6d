// Opens authenticated connections, and remembers which of the configured brokers to try first.

import { asHQueueError, hasCode, HQueueError, isTransient, withMaybeStored } from "../errors";
import * as F from "../fields";
import { now } from "../time";
import { resultOf } from "../wire/framing";
import { Writer } from "../wire/writer";
import { Connection } from "./connection";
import { Credentials, type Secrets } from "./credentials";

/** Plain data, which can be sent to another thread. */
export interface Settings {
  addresses: string[];
  secrets: Secrets;
  timeoutMs: number;
  connectTimeoutMs: number;
}

interface Identity {
  cluster: string;
  queueCreatedMs: number | undefined;
}

/** A frozen broker still accepts connections. If there are others, it gets this long to answer. */
const PROBE_MS = 2500;

export const NO_ARGUMENTS = new Writer().finish();

export async function identify(connection: Connection, queue: string, deadline: number): Promise<Identity> {
  const args = new Writer().data(F.IDENTIFY_ARGS_QUEUE_NAME, queue).finish();
  const identity = resultOf(await connection.call("identify", args, deadline));
  return { cluster: identity.text(F.IDENTITY_CLUSTER_ID) ?? "", queueCreatedMs: identity.number(F.IDENTITY_QUEUE_CREATED_MS) };
}

export class Brokers {
  readonly settings: Settings;
  readonly #credentials: Credentials;
  #preferred = 0;

  constructor(settings: Settings) {
    this.settings = settings;
    this.#credentials = new Credentials(settings.secrets);
  }

  /** The configured addresses, starting with the most promising. */
  inOrder(): string[] {
    const { addresses } = this.settings;
    return [...addresses.slice(this.#preferred), ...addresses.slice(0, this.#preferred)];
  }

  avoid(address: string): void {
    const { addresses } = this.settings;
    if (addresses[this.#preferred] === address) this.#preferred = (this.#preferred + 1) % addresses.length;
  }

  /** Connects and authenticates, and then runs `greet`. The connection is closed if any of that fails. */
  async dial<T>(address: string, deadline: number, greet: (connection: Connection) => Promise<T>): Promise<T> {
    const credentials = this.#credentials;
    const open = async (token: string | undefined) => {
      const connection = new Connection(address, credentials.context());
      try {
        if (token !== undefined) {
          await connection.call("authenticate", new Writer().data(F.AUTHENTICATE_ARGS_TOKEN, token).finish(), deadline);
          credentials.acceptedToken = token;
        }
        return await greet(connection);
      } catch (error) {
        connection.close();
        throw withMaybeStored(asHQueueError(error), false);
      }
    };
    const token = credentials.token();
    try {
      return await open(token);
    } catch (error) {
      if (!hasCode(error, "UNAUTHENTICATED") || token === credentials.acceptedToken) throw error;
      return open(credentials.acceptedToken);
    }
  }

  /** Tries each configured broker once. One that is cut off from its metadata is the last resort. */
  async connect(): Promise<Connection> {
    const errors: HQueueError[] = [];
    let cutOff: Connection | undefined;
    for (const address of this.inOrder()) {
      try {
        const { connection, hasSession } = await this.#probe(address);
        if (hasSession) {
          cutOff?.close();
          return connection;
        }
        cutOff?.close();
        cutOff = connection;
      } catch (error) {
        errors.push(asHQueueError(error));
      }
      this.avoid(address);
    }
    if (cutOff) return cutOff;
    throw errors.find((error) => !isTransient(error)) ?? errors[0];
  }

  /** Closes the connection if a call is slow and its broker does not answer on a second connection either. */
  watch(connection: Connection): void {
    if (this.settings.addresses.length === 1) return;
    let nextProbe = 0;
    connection.onSlow = () => {
      if (now() < nextProbe) return;
      const startedAt = now();
      nextProbe = startedAt + PROBE_MS;
      this.#probe(connection.address).then(
        (probed) => probed.connection.close(),
        (error) => {
          if (!hasCode(error, "TIMEOUT") || connection.lastHeard > startedAt) return;
          this.avoid(connection.address);
          connection.close(connection.networkError("the broker does not answer"));
        },
      );
    };
  }

  #probe(address: string): Promise<{ connection: Connection; hasSession: boolean }> {
    const { addresses, connectTimeoutMs } = this.settings;
    const deadline = now() + Math.min(connectTimeoutMs, addresses.length > 1 ? PROBE_MS : Infinity);
    return this.dial(address, deadline, async (connection) => {
      const pinged = connection.call("ping", NO_ARGUMENTS, deadline).then(
        () => true,
        () => false,
      );
      // A failed ping may only mean that the broker has no session, so this call tells whether the connection is usable.
      await identify(connection, "", deadline);
      return { connection, hasSession: await pinged };
    });
  }
}
