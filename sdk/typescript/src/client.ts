// The entry point: a client of one cluster.

import { checkNumber, checkText } from "./check";
import { declareQueue, type QueueOptions } from "./declare";
import type { HQueueError } from "./errors";
import { checkJobId, fetchJobStatus, type JobStatus, type JobStatusOptions } from "./job-status";
import { Log, type Logger } from "./log";
import { parseUrl } from "./net/address";
import { type CredentialOptions, loadSecrets } from "./net/credentials";
import type { CallOptions } from "./net/link";
import { checkOptions } from "./options";
import { type Queue, SessionQueue } from "./queue";
import { Session } from "./session";
import { ignorable } from "./time";

/** The settings of a {@link Client}. To rotate a token or a certificate, replace its file. */
export interface ClientOptions extends CredentialOptions {
  /** `hqueue://HOST:PORT[,HOST:PORT]`. By default `HQUEUE_CONNECT`, or else `127.0.0.1:9190`. */
  url?: string | undefined;
  /** How long a call may take, including its retries. By default 30 s. */
  timeoutMs?: number | undefined;
  /** How long to wait for a broker to accept a connection and answer. By default 5 s. */
  connectTimeoutMs?: number | undefined;
  /** Gets the SDK's warnings and errors. By default `console`. */
  logger?: Logger | undefined;
  /** Is told of errors in the background: failed connections and refusals of workers, and messages that a producer has dropped. */
  onError?: ((error: HQueueError) => unknown) | undefined;
}

const DEFAULT_URL = "127.0.0.1:9190";
export const DEFAULT_TIMEOUT_MS = 30_000;
const DEFAULT_CONNECT_TIMEOUT_MS = 5000;

/** For the SDK's own use. */
export let sessionOf: (client: Client) => Session;

/**
 * The connections to one cluster. One client serves a whole process. It keeps the process alive only while it has a worker, a call or
 * unsent messages.
 */
export class Client {
  readonly #session: Session;

  static {
    sessionOf = (client) => client.#session;
  }

  /** Creates a client that connects on first use. A string is the URL. */
  constructor(options: ClientOptions | string = {}) {
    const given = typeof options === "string" ? { url: options } : checkOptions("Client", options);
    if (typeof given.tls === "object") checkOptions("tls", given.tls);
    const settings = {
      addresses: parseUrl(given.url || process.env.HQUEUE_CONNECT || DEFAULT_URL),
      secrets: loadSecrets(given, process.env),
      timeoutMs: checkNumber("timeoutMs", given.timeoutMs ?? DEFAULT_TIMEOUT_MS, 1),
      connectTimeoutMs: checkNumber("connectTimeoutMs", given.connectTimeoutMs ?? DEFAULT_CONNECT_TIMEOUT_MS, 1),
    };
    this.#session = new Session(settings, new Log(given.logger, given.onError));
  }

  /** Returns the queue with this name. It makes no call, so the queue need not exist yet. */
  queue(name: string): Queue {
    return new SessionQueue(this.#session, checkText("the name of a queue", name));
  }

  /** Creates the queue if it is missing. It needs the admin grant only then. */
  async ensureQueue(name: string, options: QueueOptions & CallOptions = {}): Promise<Queue> {
    const queue = this.queue(name);
    await declareQueue(this.#session, name, checkOptions("ensureQueue", options), options);
    return queue;
  }

  /**
   * Says what has become of a message of this queue, by the `jobId` of its receipt. The `produce` grant is enough.
   *
   * Rejects with a `TypeError` if the id is undefined or empty, and with `INVALID` if it is malformed.
   */
  async jobStatus(queue: string, jobId: string | undefined, options: JobStatusOptions = {}): Promise<JobStatus> {
    return fetchJobStatus(this.#session.queries, queue, checkJobId(jobId), checkOptions("jobStatus", options));
  }

  /**
   * Drains all workers together, and then closes the producers, which get the client's `timeoutMs` to store their messages. `signal` and
   * `timeoutMs` limit both steps instead: running jobs are then given up, and unsent messages fail.
   *
   * Rejects if a drain times out, if a message fails meanwhile, or if one has failed that neither a flush nor its own promise has reported.
   */
  close(options: CallOptions = {}): Promise<void> {
    checkNumber("timeoutMs", checkOptions("close", options).timeoutMs ?? 0, 0);
    return ignorable(this.#session.close(options));
  }
}

/** Creates a client, and rejects unless one of its brokers answers. A string is the URL. */
export async function connect(options: ClientOptions | string = {}): Promise<Client> {
  const client = new Client(options);
  await sessionOf(client).puts.once(Infinity, () => Promise.resolve());
  return client;
}
