// Converts a job's arguments to and from JSON, and refuses those that would change on the way.

import { isUtf8 } from "node:buffer";
import { Reject } from "../errors";

/** 2^53 has 16 digits, and only a long number or an exponent of 3 digits overflows. Most jobs have neither, and need no closer look. */
const LARGE_NUMBER = /[:,[]\s*-?(?:\d{16}|[\d.]+[eE]\+?\d{3})/;
/** An escape, a quote or a number. Matching whole strings would overflow the stack for long ones. */
const TOKENS = /\\.|"|-?\d[\d.eE+-]*/g;

export function encodeArguments(task: string, args: unknown): string {
  const text = JSON.stringify(args ?? {}, function (this: Record<string, unknown>, name, value: unknown) {
    const problem = problemOf(this, name, value);
    if (problem) throw new TypeError(`the arguments of task ${task} are not JSON: ${name ? JSON.stringify(name) : "it"} is ${problem}`);
    return value;
  }) as string | undefined;
  if (!text?.startsWith("{")) throw new TypeError(`the arguments of task ${task} must be an object`);
  return text;
}

/** `value` is the result of `toJSON` if the property has that method. */
function problemOf(holder: Record<string, unknown>, name: string, value: unknown): string | undefined {
  switch (typeof value) {
    case "boolean":
    case "string":
      return undefined;
    case "number":
      return Number.isFinite(value) ? undefined : String(value);
    case "undefined":
    case "function":
      // An object only loses such a property, as it loses its class's methods, but an element would become null.
      return Array.isArray(holder) ? `of type ${typeof value} in an array` : undefined;
    case "object": {
      if (value === null) return holder[name] instanceof Date ? "an invalid Date" : undefined;
      const tag = Object.prototype.toString.call(value);
      return tag === "[object Object]" || tag === "[object Array]" ? undefined : tag;
    }
    default:
      return `a ${typeof value}`;
  }
}

/** Gives equal arguments the same text, whatever the order of their properties. */
export function sortProperties(json: string): string {
  return JSON.stringify(JSON.parse(json), (_name, value: unknown) => {
    return isObject(value) ? Object.fromEntries(Object.entries(value).sort(([one], [other]) => (one < other ? -1 : 1))) : value;
  });
}

export function decodeArguments(value: Buffer): object {
  if (value.length === 0) return {};
  const text = value.toString();
  if (text.includes("\ufffd") && !isUtf8(value)) throw new Reject("the value is not a JSON object: it is not valid UTF-8");
  let args: unknown;
  try {
    args = JSON.parse(text);
  } catch (cause) {
    throw new Reject("the value is not a JSON object", { cause });
  }
  if (!isObject(args)) throw new Reject("the value is not a JSON object");
  if (LARGE_NUMBER.test(text)) checkNumbers(text);
  return args;
}

function checkNumbers(json: string): void {
  let isInString = false;
  for (const [token] of json.matchAll(TOKENS)) {
    if (token === '"') isInString = !isInString;
    if (token === '"' || isInString) continue;
    const number = Number(token);
    const isKept = /[.eE]/.test(token) ? Number.isFinite(number) : Number.isSafeInteger(number) || String(number) === token;
    if (!isKept) throw new Reject(`JavaScript would read the number ${token} as ${number}: enqueue it as a string`);
  }
}

function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
