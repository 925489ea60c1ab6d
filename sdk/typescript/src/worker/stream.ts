// One attached connection: its frames and its heartbeats.

import type { HQueueError } from "../errors";
import * as F from "../fields";
import type { Connection } from "../net/connection";
import { now } from "../time";
import { decodeError } from "../wire/framing";
import { decode } from "../wire/reader";
import type { Attachment } from "./attacher";
import { decodePush, decodeSkipped, encodeFrames } from "./frames";
import { Lane } from "./lane";
import type { FailedJob } from "./mail";
import type { BrokerFrame } from "./push";

const DEFAULT_HEARTBEAT_MS = 1000;
const SILENT_INTERVALS = 5;

export interface StreamEvents {
  /** `connections` is set when the subscriber's concurrency has changed. */
  received(stream: Stream, frame: BrokerFrame, connections: number | undefined): void;
  /** The broker has skipped a failed job instead of retrying it. */
  skipped(job: FailedJob, why: string): void;
  ownersChanged(): void;
  lost(stream: Stream, error: HQueueError): void;
}

export class Stream {
  readonly lane: Lane;
  readonly connection: Connection;
  /** The address by which its broker appears among the owners. */
  readonly broker: string;
  readonly taskCount: number;
  owners: string[];
  readonly #intervalMs: number;

  constructor({ connection, reply, taskCount, sentAt }: Attachment) {
    this.connection = connection;
    this.broker = reply.text(F.ATTACHED_ADDRESS) ?? "";
    this.taskCount = taskCount;
    this.owners = reply.texts(F.ATTACHED_OWNERS);
    this.#intervalMs = reply.number(F.ATTACHED_HEARTBEAT_MS) || DEFAULT_HEARTBEAT_MS;
    this.lane = new Lane(this.#intervalMs, sentAt);
  }

  start(events: StreamEvents): void {
    // Twice per interval, so that a late timer does not miss one.
    const timer = setInterval(() => this.#beat(), this.#intervalMs / 2);
    this.connection.listen({
      frame: (body) => this.#receive(body, events),
      closed: (error) => {
        clearInterval(timer);
        events.lost(this, error);
      },
    });
  }

  flush(): void {
    const frame = this.lane.take(now());
    if (frame) this.connection.sendFrames(encodeFrames(frame));
  }

  #beat(): void {
    this.lane.heartbeat();
    this.flush();
    const firedAt = now();
    // What is waiting is read first, because the silence may be this process's own.
    setImmediate(() => {
      if (firedAt - this.connection.lastHeard > SILENT_INTERVALS * this.#intervalMs) {
        this.connection.close(this.connection.networkError("the broker is silent"));
      }
    });
  }

  #receive(body: Buffer, events: StreamEvents): void {
    const frame = decode(body);
    const error = frame.struct(F.BROKER_FRAME_ERROR);
    const pushes = error ? [] : frame.structs(F.BROKER_FRAME_PUSHES).map(decodePush);
    const cancelled = frame.numbers(F.BROKER_FRAME_CANCELLED);
    events.received(this, { pushes, cancelled, moved: frame.numbers(F.BROKER_FRAME_MOVED) }, frame.number(F.BROKER_FRAME_CONNECTIONS));
    for (const { job, why } of frame.structs(F.BROKER_FRAME_SKIPPED).map(decodeSkipped)) events.skipped(job, why);
    if (frame.has(F.BROKER_FRAME_OWNERS)) {
      this.owners = frame.texts(F.BROKER_FRAME_OWNERS);
      events.ownersChanged();
    }
    if (error) this.connection.close(decodeError(error));
  }
}
