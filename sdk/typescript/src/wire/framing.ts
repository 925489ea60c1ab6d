// Frames, and the envelopes of calls and replies.
//
//   frame:  length (4) | body
//   call:   80 01 00 01 | length of the name (4) | name | sequence id (4) | struct of the arguments
//   reply:  80 01 00 02 | the same, with the result in field 0 or an HQueueError in field 1

import { brokerError, HQueueError, unknownMethod } from "../errors";
import * as F from "../fields";
import { decode, type Struct } from "./reader";

/** The field of a reply that holds the result. */
export const RESULT = 0;
const THROWN = 1;

const CALL = 0x80010001;
const REPLY = 0x80010002;
const EXCEPTION = 0x80010003;
const EXCEPTION_MESSAGE = 1;
const EXCEPTION_KIND = 2;
const UNKNOWN_METHOD = 1;

/** The broker's limit of 16 MiB, less room for the fields around the messages. */
export const MAX_PAYLOAD_BYTES = (16 << 20) - 1024;
const MAX_FRAME_BYTES = 32 << 20;

export function frameHeader(bodyBytes: number): Buffer {
  const header = Buffer.allocUnsafe(4);
  header.writeUInt32BE(bodyBytes);
  return header;
}

export function callHeader(method: string, sequence: number, argumentBytes: number): Buffer {
  const header = Buffer.allocUnsafe(16 + method.length);
  header.writeUInt32BE(12 + method.length + argumentBytes, 0);
  header.writeUInt32BE(CALL, 4);
  header.writeUInt32BE(method.length, 8);
  header.write(method, 12, "latin1");
  header.writeInt32BE(sequence, 12 + method.length);
  return header;
}

export function decodeError(error: Struct): HQueueError {
  return brokerError(error.number(F.HQUEUE_ERROR_CODE) ?? 0, error.text(F.HQUEUE_ERROR_MESSAGE) ?? "", error.number(F.HQUEUE_ERROR_REASON));
}

/** Returns the reply's fields, or the error that it carries. Throws if the frame is not the reply to this call. */
export function decodeReply(frame: Buffer, address: string, method: string): Struct | HQueueError {
  const kind = frame.readUInt32BE(0);
  const nameEnd = 8 + frame.readUInt32BE(4);
  if (kind !== REPLY && kind !== EXCEPTION) throw new RangeError("unexpected reply");
  const reply = decode(frame, nameEnd + 4);
  if (kind === REPLY) {
    const thrown = reply.struct(THROWN);
    return thrown ? decodeError(thrown) : reply;
  }
  if (reply.number(EXCEPTION_KIND) === UNKNOWN_METHOD) return unknownMethod(address, method);
  return new HQueueError("FAILED", `${method} failed: ${reply.text(EXCEPTION_MESSAGE)}`, { retryable: true, maybeStored: true });
}

/** The number of the call that a frame answers. */
export function sequenceOf(frame: Buffer): number {
  return frame.readInt32BE(8 + frame.readUInt32BE(4));
}

/** Returns the struct that a method must return. */
export function resultOf(reply: Struct): Struct {
  const result = reply.struct(RESULT);
  if (!result) throw new HQueueError("INTERNAL", "the broker's reply has no result", { maybeStored: true });
  return result;
}

/** Splits received bytes into frames. A large frame is copied only once, when it is complete. */
export class Frames {
  #chunks: Buffer[] = [];
  #buffered = 0;
  #needed = 4;

  add(chunk: Buffer, onFrame: (body: Buffer) => void): void {
    this.#chunks.push(chunk);
    this.#buffered += chunk.length;
    if (this.#buffered < this.#needed) return;
    const bytes = this.#chunks.length === 1 ? chunk : Buffer.concat(this.#chunks);
    let offset = 0;
    for (;;) {
      const left = bytes.length - offset;
      this.#needed = left < 4 ? 4 : 4 + bytes.readUInt32BE(offset);
      if (this.#needed > 4 + MAX_FRAME_BYTES) throw new RangeError("the frame is too large; check the port and the TLS settings");
      if (left < this.#needed) break;
      onFrame(bytes.subarray(offset + 4, offset + this.#needed));
      offset += this.#needed;
    }
    this.#buffered = bytes.length - offset;
    this.#chunks = this.#buffered ? [bytes.subarray(offset)] : [];
  }
}
