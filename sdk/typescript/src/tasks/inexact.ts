// Rejects a job when it reads a value that parsing has changed: a number that was rounded, or a string that was not UTF-8.
//
// `JSON.parse` does not say where such values are. The job is therefore parsed a second time, from a text in which they are marked by
// being replaced. Wherever the two results differ, the arguments get a getter that throws.

import { isUtf8 } from "node:buffer";
import { Reject } from "../errors";

/** 2^53 has 16 digits, and only a long number or an exponent of 3 digits overflows. Most jobs have neither, and need no closer look. */
const LARGE_NUMBER = /[:,[]\s*-?(?:\d{16}|[\d.]+[eE]\+?\d{3})/;
/** An escape, a quote or a number. Matching whole strings would overflow the stack for long ones. */
const TOKENS = /\\.|"|-?\d[\d.eE+-]*/g;
/** Decoding puts this character in the place of invalid bytes. A job can also contain it on purpose. */
const REPLACEMENT = "\ufffd";
const REPLACEMENT_BYTES = Buffer.from(REPLACEMENT).toString("latin1");
const NOT_UTF8 = "the value is not a JSON object: it is not valid UTF-8";

export type Tree = Record<string, unknown>;

/** `text` is decoded from `bytes`, and `args` is parsed from `text`. */
export function guardInexactValues(args: object, bytes: Buffer, text: string): void {
  let marked = text;
  if (text.includes(REPLACEMENT) && !isUtf8(bytes)) marked = markInvalidBytes(bytes);
  if (LARGE_NUMBER.test(text)) marked = quoteInexactNumbers(marked);
  if (marked === text) return;
  const problem = guard(args, JSON.parse(marked));
  if (problem) throw new Reject(problem);
}

function markInvalidBytes(bytes: Buffer): string {
  const parts = bytes.toString("latin1").split(REPLACEMENT_BYTES);
  return parts.map((part) => Buffer.from(part, "latin1").toString().replaceAll(REPLACEMENT, "?")).join(REPLACEMENT);
}

function quoteInexactNumbers(json: string): string {
  let isInString = false;
  return json.replace(TOKENS, (token) => {
    if (token === '"') isInString = !isInString;
    return token === '"' || isInString || isExact(token) ? token : `"${token}"`;
  });
}

function isExact(token: string): boolean {
  const number = Number(token);
  return /[.eE]/.test(token) ? Number.isFinite(number) : Number.isSafeInteger(number) || String(number) === token;
}

/** Guards the parts of a value. If the value itself must not be read, this returns the reason. */
function guard(value: unknown, marked: unknown): string | undefined {
  if (value === marked) return undefined;
  if (typeof value === "number") return `JavaScript would read the number ${String(marked)} as ${value}: enqueue it as a string`;
  if (!isTree(value) || !isTree(marked)) return NOT_UTF8;
  for (const name of Object.keys(value)) {
    if (!Object.hasOwn(marked, name)) return NOT_UTF8;
    const problem = guard(value[name], marked[name]);
    if (problem) rejectOnRead(value, name, problem);
  }
  return undefined;
}

/** The handler can still overwrite or delete the property. */
function rejectOnRead(holder: Tree, name: string, problem: string): void {
  Object.defineProperty(holder, name, {
    get() {
      throw new Reject(problem);
    },
    set(value: unknown) {
      Object.defineProperty(holder, name, { value, writable: true });
    },
  });
}

export function isTree(value: unknown): value is Tree {
  return typeof value === "object" && value !== null;
}
