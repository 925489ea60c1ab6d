// Opens one stream. An address that a broker named is first checked to lead to the same cluster.

import { asHQueueError, HQueueError } from "../errors";
import * as F from "../fields";
import { isUnspecified } from "../net/address";
import { type Brokers, identify } from "../net/brokers";
import type { Connection } from "../net/connection";
import { now } from "../time";
import { resultOf } from "../wire/framing";
import type { Struct } from "../wire/reader";
import { Writer } from "../wire/writer";
import { encodeJob } from "./frames";
import { encodeFinished } from "./history";
import type { Registered } from "./push";
import type { Subscription } from "./subscription";

/** The limit of a registration's `connections`. A higher number goes into its `slots`. */
const MAX_CONNECTIONS = 256;

export interface Attachment {
  connection: Connection;
  /** The TAttached. */
  reply: Struct;
  registered: Registered;
  /** How many tasks the registration has named. */
  taskCount: number;
  sentAt: number;
}

/** Something answers at a learned address, but it could not be shown to belong to the cluster. */
export class Unverified extends HQueueError {
  constructor(address: string, why: string) {
    super("NETWORK", `the owner at ${address} cannot be used: ${why}`, { retryable: true });
  }
}

/** What the slot groups of a worker know about their cluster. */
export interface Cluster {
  /** That of the configured broker that was attached last. */
  id?: string;
}

export class Attacher {
  readonly #brokers: Brokers;
  readonly #subscription: Subscription;
  readonly #jobsToReport: () => Registered;
  readonly #cluster: Cluster;
  #queueId: string | undefined;

  constructor(brokers: Brokers, cluster: Cluster, subscription: Subscription, jobsToReport: () => Registered) {
    this.#brokers = brokers;
    this.#cluster = cluster;
    this.#subscription = subscription;
    this.#jobsToReport = jobsToReport;
  }

  async attach(address: string, timeoutMs: number): Promise<Attachment> {
    const isConfigured = this.#brokers.settings.addresses.includes(address);
    const deadline = now() + this.#brokers.settings.connectTimeoutMs;
    let isTrusted = isConfigured;
    try {
      if (!isConfigured && isUnspecified(address)) throw new Unverified(address, "that broker has to advertise its own address");
      return await this.#brokers.dial(address, deadline, async (connection) => {
        const { cluster } = await identify(connection, this.#subscription.queue, deadline);
        if (!isConfigured && cluster !== this.#cluster.id) throw new Unverified(address, "it belongs to another cluster");
        isTrusted = true;
        const attachment = await this.#register(connection, timeoutMs);
        if (isConfigured) this.#cluster.id = cluster;
        return attachment;
      });
    } catch (thrown) {
      const error = asHQueueError(thrown);
      // A refusal from an unverified address says nothing about the cluster.
      throw isTrusted || error.code === "NETWORK" || error.code === "TIMEOUT" ? error : new Unverified(address, error.message);
    }
  }

  async #register(connection: Connection, timeoutMs: number): Promise<Attachment> {
    const { queue, method, consumerId, workerId, mainWorkerId, concurrency, isDefaultConcurrency, tasks, schedules } = this.#subscription;
    const registered = this.#jobsToReport();
    const registration = new Writer()
      .raw(this.#subscription.registration)
      .data(F.REGISTRATION_CONNECTIONS, String(Math.min(concurrency, MAX_CONNECTIONS)))
      .i32(F.REGISTRATION_SLOTS, concurrency > MAX_CONNECTIONS ? concurrency : undefined)
      .bool(F.REGISTRATION_CONNECTIONS_IS_DEFAULT, isDefaultConcurrency)
      .data(F.REGISTRATION_WORKER_ID, workerId)
      .data(F.REGISTRATION_MAIN_WORKER_ID, mainWorkerId)
      .data(F.REGISTRATION_QUEUE_ID, this.#queueId)
      .structs(F.REGISTRATION_RUNNING, registered.running.map(encodeJob));
    if (registered.finished.length > 0) registration.structs(F.REGISTRATION_FINISHED, encodeFinished(registered.finished));
    if (tasks) registration.structs(F.REGISTRATION_TASKS, tasks).structs(F.REGISTRATION_SCHEDULES, schedules);
    const taskCount = tasks?.length ?? 0;
    const args = new Writer()
      .data(F.ATTACH_ARGS_QUEUE_NAME, queue)
      .struct(F.ATTACH_ARGS_REGISTRATION, registration.finish())
      .data(F.ATTACH_ARGS_CONSUMER_ID, consumerId);
    const sentAt = now();
    const reply = resultOf(await connection.call(method, args.finish(), sentAt + timeoutMs));
    this.#queueId = reply.text(F.ATTACHED_QUEUE_ID) ?? this.#queueId;
    return { connection, reply, registered, taskCount, sentAt };
  }
}
