// What a worker tells the brokers about its subscriber.

import { randomBytes } from "node:crypto";
import { hostname } from "node:os";
import { checkInteger, checkNumber, checkText } from "../check";
import * as F from "../fields";
import { Filter, type FilterOptions } from "../filter";
import { type Position, positionText } from "../id";
import { Writer } from "../wire/writer";
import { MAX_CONCURRENCY } from "./lane";
import type { EndAt } from "./machine";
import { maxRunTimeOf } from "./run-limit";

/** The settings of a worker, for `Tasks.run` and `Queue.subscribe`. */
export interface WorkerOptions {
  /** How many handlers run at a time, 1 to 10,000. By default 16, unless the subscriber has the option `connections`. */
  concurrency?: number | undefined;
  /**
   * The subscriber's options, named as on the command line, such as `{ "max-attempts": 5 }`. They also apply to an existing subscriber,
   * unless an operator has set them or they loosen its order.
   */
  options?: Readonly<Record<string, string | number | boolean>> | undefined;
  /**
   * How long running handlers get to finish when the worker stops. By default 30 s. If they take longer, `close`, `Worker.closed` and
   * `Tasks.run` reject with `TIMEOUT`.
   *
   * If the broker is down, a drain waits for it until 5 s after the last job, within this time, so that it can report the results.
   */
  drainTimeoutMs?: number | undefined;
  /**
   * If a job was given up and does not return, lets the other jobs finish and ends with the error `HUNG`. Without this option,
   * `Tasks.run` does that only when such jobs fill the shared slots or those of a task.
   *
   * A job that hangs only after `close` does not cause that error. A handler that blocks the event loop forever also blocks the error, so
   * keep a health check.
   */
  stopOnHang?: boolean | undefined;
  /** Stops the worker, which then drains. */
  signal?: AbortSignal | undefined;
}

/** The options of `Queue.subscribe`. */
export interface SubscribeOptions extends WorkerOptions, FilterOptions {
  /** Where a new subscriber starts. By default `earliest` for a queue's first subscriber without a `match`, and otherwise `latest`. */
  start?: Position | undefined;
}

/** A task with its own slots. `encoded` is its TTask. */
export interface Reservation {
  readonly encoded: Uint8Array;
  readonly slots: number;
}

/** `schedule` is the task's TDeclaredSchedule. */
export type WorkerTask = (Reservation | { readonly encoded: Uint8Array; readonly slots: undefined }) & {
  readonly schedule: Uint8Array | undefined;
};

/** Plain data, which can be sent to another thread. */
export interface Subscription {
  queue: string;
  /** Names the worker in the log. */
  label: string;
  method: string;
  consumerId: string;
  workerId: string;
  /** Set in every slot group except the main one. */
  mainWorkerId?: string;
  /** The fields of the TRegistration that never change, and that all slot groups share. */
  registration: Uint8Array;
  /** The TTasks of these slots, if the worker runs tasks. The stream thread appends those that are defined later. */
  tasks: Uint8Array[] | undefined;
  /** The TDeclaredSchedules of all tasks. The slot groups share this array. */
  schedules: Uint8Array[];
  /** The tasks that are waiting for a slot group of their own. */
  reservations: Reservation[];
  concurrency: number;
  isDefaultConcurrency: boolean;
  drainTimeoutMs: number;
  maxRunTimeMs: number;
  endAt: EndAt;
}

const DEFAULT_CONCURRENCY = 16;
const DEFAULT_DRAIN_MS = 30_000;
/** Leaves room for the rest of a consumer's id, which has at most 128 characters. */
const MAX_HOST_LENGTH = 100;

export function describeSubscription(queue: string, subscriber: string, options: SubscribeOptions, tasks?: WorkerTask[]): Subscription {
  const filter = new Filter(options);
  const concurrency = checkInteger("concurrency", options.concurrency ?? DEFAULT_CONCURRENCY, 1, MAX_CONCURRENCY);
  const isDefaultConcurrency = options.concurrency === undefined;
  const settings = Object.entries(options.options ?? {}).map(([name, value]) => [name, String(value)] as const);
  const registration = new Writer()
    .data(F.REGISTRATION_SUBSCRIBER, checkText("subscriber", subscriber))
    .data(F.REGISTRATION_ADDRESS, "")
    .dataList(F.REGISTRATION_TOPICS, filter.topics)
    .i16List(F.REGISTRATION_PARTITIONS, filter.partitions)
    .data(F.REGISTRATION_START_POSITION, options.start === undefined ? undefined : positionText(options.start))
    .dataMap(F.REGISTRATION_OPTIONS, settings)
    .struct(F.REGISTRATION_FILTER, filter.conditions)
    .bool(F.REGISTRATION_RUNS_TASKS, tasks !== undefined);
  return {
    queue,
    label: `subscriber ${subscriber} of queue ${queue}`,
    method: filter.method("attach"),
    ...newIds(),
    registration: new Uint8Array(registration.fields()),
    tasks: tasks?.filter(({ slots }) => slots === undefined).map(({ encoded }) => encoded),
    schedules: tasks?.flatMap(({ schedule }) => (schedule ? [schedule] : [])) ?? [],
    reservations: tasks?.filter((task) => task.slots !== undefined) ?? [],
    concurrency,
    isDefaultConcurrency,
    drainTimeoutMs: checkNumber("drainTimeoutMs", options.drainTimeoutMs ?? DEFAULT_DRAIN_MS, 0),
    maxRunTimeMs: maxRunTimeOf(options.options?.["max-run-time"]),
    endAt: options.stopOnHang ? "firstHang" : tasks ? "lastSlot" : "never",
  };
}

/** The subscription of the slot group that runs only this task. */
export function forReservation(main: Subscription, { encoded, slots }: Reservation): Subscription {
  return {
    ...main,
    ...newIds(),
    mainWorkerId: main.workerId,
    tasks: [encoded],
    reservations: [],
    concurrency: slots,
    isDefaultConcurrency: false,
  };
}

function newIds(): Pick<Subscription, "consumerId" | "workerId"> {
  const host = hostname().replace(/[^\w.-]/g, "_");
  return {
    consumerId: `${host.slice(0, MAX_HOST_LENGTH)}-${process.pid}-${randomBytes(6).toString("hex")}`,
    workerId: randomBytes(16).toString("hex"),
  };
}
