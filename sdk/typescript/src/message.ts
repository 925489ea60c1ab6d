// Messages as they are sent and received.

import { checkData } from "./check";
import * as F from "./fields";
import { decodeId } from "./id";
import { jobIdOf } from "./job-id";
import type { Struct } from "./wire/reader";
import { Writer } from "./wire/writer";

/** Bytes, or text that is sent as UTF-8. */
export type Data = string | Uint8Array;

/** A stored message, as a handler or a scan gets it. */
export interface Message {
  /** The label that the put gave it. For a job, this is the name of its task. */
  readonly topic: string;
  /** The bytes of its value. See also `text` and `json`. */
  readonly value: Buffer;
  /** Its key, if it has one. */
  readonly key: string | undefined;
  /** The headers as UTF-8 text. The key is the header `hq-key`. */
  readonly headers: Readonly<Record<string, string>>;
  /** The partition that stores it. */
  readonly partition: number;
  /** TIMESTAMP:SEQUENCE. It is unique within the partition. */
  readonly id: string;
  /** The `jobId` of its receipt, also if it was delayed. The SDK always sets it. A message that a test builds may leave it out. */
  readonly jobId?: string;
  /** Which attempt to deliver it this is, from 1. In a scan it is always 1. */
  readonly attempt: number;
  /**
   * Whether the job becomes a dead letter if this attempt fails. It is false outside a task's handler.
   * The SDK always sets it. A message that a test builds may leave it out.
   */
  readonly isLastAttempt?: boolean;
  /**
   * Whether a handler may have run it before, even if this is its first attempt. It can be true for a first run.
   * The SDK always sets it, in a scan to false. A message that a test builds may leave it out.
   */
  readonly mayHaveRun?: boolean;
  /** The value as UTF-8 text. */
  text(): string;
  /** The value parsed as JSON. */
  json(): unknown;
  /** The exact bytes of a header. */
  headerBytes(name: string): Buffer | undefined;
}

export const KEY_HEADER = "hq-key";
const MAX_TOPIC_BYTES = 255;

/** Returns a TMessage. `key` is added to the headers. */
export function encodeMessage(topic: string, value: Data, headers: Readonly<Record<string, Data>> | undefined, key?: Data): Buffer {
  if (typeof topic !== "string" || topic === "" || Buffer.byteLength(topic) > MAX_TOPIC_BYTES) {
    throw new TypeError(`a topic must be a string of 1 to ${MAX_TOPIC_BYTES} bytes`);
  }
  let entries = headers && dataEntries(headers);
  if (key?.length) {
    entries = entries?.filter(([name]) => name !== KEY_HEADER) ?? [];
    entries.push([KEY_HEADER, key]);
  }
  return new Writer()
    .data(F.MESSAGE_TOPIC, topic)
    .data(F.MESSAGE_VALUE, checkData("value", value))
    .dataMap(F.MESSAGE_HEADERS, entries)
    .finish();
}

export function dataEntries(headers: Readonly<Record<string, Data>>): [string, Data][] {
  return Object.entries(headers).map(([name, value]) => [name, checkData(`the header ${name}`, value)]);
}

function textsOf(namesAndValues: string[]): Record<string, string> {
  let texts: Record<string, string> = {};
  for (let index = 0; index < namesAndValues.length; index += 2) {
    const name = namesAndValues[index] ?? "";
    const value = namesAndValues[index + 1] ?? "";
    // An assignment to this name would be ignored.
    if (name === "__proto__") texts = { ...texts, [name]: value };
    else texts[name] = value;
  }
  return texts;
}

export class ReceivedMessage implements Message {
  readonly topic: string;
  readonly value: Buffer;
  readonly key: string | undefined;
  readonly headers: Readonly<Record<string, string>>;
  readonly partition: number;
  readonly id: string;
  readonly jobId: string;
  readonly attempt: number;
  readonly isLastAttempt: boolean;
  readonly mayHaveRun: boolean;
  readonly #message: Struct;
  #headers: Map<string, Buffer> | undefined;

  constructor(message: Struct, partition: number, attempt: number, mayHaveRun = false, isLastAttempt = false) {
    this.#message = message;
    this.topic = message.text(F.MESSAGE_TOPIC) ?? "";
    this.value = message.bytes(F.MESSAGE_VALUE) ?? Buffer.alloc(0);
    this.headers = textsOf(message.texts(F.MESSAGE_HEADERS));
    this.key = this.headers[KEY_HEADER];
    this.partition = partition;
    this.id = decodeId(message.struct(F.MESSAGE_ID)) ?? "0:0";
    this.jobId = jobIdOf(this);
    this.attempt = attempt;
    this.isLastAttempt = isLastAttempt;
    this.mayHaveRun = mayHaveRun;
  }

  text(): string {
    return this.value.toString();
  }

  json(): unknown {
    return JSON.parse(this.text());
  }

  headerBytes(name: string): Buffer | undefined {
    this.#headers ??= this.#message.bytesMap(F.MESSAGE_HEADERS);
    return this.#headers.get(name);
  }
}
