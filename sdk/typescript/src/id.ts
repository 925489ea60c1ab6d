// Message ids, which are written TIMESTAMP:SEQUENCE, and positions.

import * as F from "./fields";
import type { Struct } from "./wire/reader";
import { Writer } from "./wire/writer";

/** A date, or `earliest`, `latest`, an age such as `-10m`, a message id, epoch milliseconds or RFC 3339. */
export type Position = string | Date;

const MAX_SEQUENCE = 32767;
const UNIT_MS: Record<string, number> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };

function parse(id: string): [timestamp: number, sequence: number] {
  const match = /^(\d{1,15}):(\d{1,5})$/.exec(id);
  if (!match || Number(match[2]) > MAX_SEQUENCE) throw new TypeError(`invalid message id "${id}": expected the form 1700000000000:12`);
  return [Number(match[1]), Number(match[2])];
}

export function decodeId(id: Struct): string;
export function decodeId(id: Struct | undefined): string | undefined;
export function decodeId(id: Struct | undefined): string | undefined {
  return id && `${id.number(F.MESSAGE_ID_TIMESTAMP) ?? 0}:${id.number(F.MESSAGE_ID_SEQUENCE_ID) ?? 0}`;
}

export function encodeId(id: string): Buffer {
  const [timestamp, sequence] = parse(id);
  return new Writer().i64(F.MESSAGE_ID_TIMESTAMP, timestamp).i16(F.MESSAGE_ID_SEQUENCE_ID, sequence).finish();
}

export function isBefore(id: string, other: string): boolean {
  const [timestamp, sequence] = parse(id);
  const [otherTimestamp, otherSequence] = parse(other);
  return timestamp === otherTimestamp ? sequence < otherSequence : timestamp < otherTimestamp;
}

export function successor(id: string): string {
  const [timestamp, sequence] = parse(id);
  return sequence === MAX_SEQUENCE ? `${timestamp + 1}:0` : `${timestamp}:${sequence + 1}`;
}

/** A position for the broker to resolve. */
export function positionText(position: Position): string {
  if (typeof position === "string") return position;
  if (!(position?.getTime?.() >= 0)) throw new TypeError("a position must be a string or a valid Date");
  return `${position.getTime()}:0`;
}

/** A position resolved by this machine's clock, since scanners take only ids. */
export function positionId(position: Position): string {
  const text = positionText(position);
  if (text === "earliest") return "0:0";
  if (text === "latest" || text === "now") return `${Date.now() + 1}:0`;
  if (/^\d+:\d+$/.test(text)) return parse(text).join(":");
  // A shorter number is more likely to be seconds than a time in 1970.
  if (/^\d{13}$/.test(text)) return `${text}:0`;
  if (/^-(\d+(\.\d+)?(ms|s|m|h|d))+$/.test(text)) {
    let time = Date.now();
    for (const [, count, unit = ""] of text.matchAll(/([\d.]+)([a-z]+)/g)) time -= Number(count) * (UNIT_MS[unit] ?? 0);
    return `${Math.max(0, Math.round(time))}:0`;
  }
  if (/^\d{4}-.*(Z|[+-]\d\d:\d\d)$/i.test(text) && Date.parse(text) >= 0) return `${Date.parse(text)}:0`;
  throw new TypeError(`invalid position "${text}": expected earliest, latest, -10m, 1700000000000:12 or 2026-03-29T02:30:00Z`);
}
