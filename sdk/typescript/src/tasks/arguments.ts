// Converts a job's arguments to and from JSON, and refuses those that would change on the way.

import { types } from "node:util";
import { Reject } from "../errors";
import { DateFinder } from "./dates";
import { guardInexactValues } from "./inexact";

/** JSON leaves out the content of these objects, or changes its shape, whichever properties they also have. */
const OPAQUE_TYPES = [types.isMap, types.isSet, types.isPromise, types.isNativeError, types.isRegExp, types.isArrayBufferView];

export interface EncodedArguments {
  readonly json: string;
  /** The header that says which of its strings are dates. */
  readonly dates: string | undefined;
}

/** `isLossy` is the option `lossyArguments`. */
export function encodeArguments(task: string, args: unknown, isLossy = false): EncodedArguments {
  const dates = new DateFinder();
  const text = JSON.stringify(args ?? {}, function (this: Record<string, unknown>, name, value: unknown) {
    const problem = isLossy && !isAlwaysChecked(value) ? undefined : problemOf(this, name, value);
    if (problem) throw new TypeError(`the arguments of task ${task} are not JSON: ${name ? JSON.stringify(name) : "it"} is ${problem}`);
    dates.visit(this, name, value);
    return value;
  }) as string | undefined;
  if (!text?.startsWith("{")) throw new TypeError(`the arguments of task ${task} must be an object`);
  return { json: text, dates: dates.header };
}

function isAlwaysChecked(value: unknown): boolean {
  return typeof value === "number" || value instanceof Map || value instanceof Set || value instanceof Promise;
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
      if (types.isBoxedPrimitive(value)) return problemOf(holder, name, value.valueOf());
      const tag = Object.prototype.toString.call(value);
      return tag === "[object Object]" || Array.isArray(value) || isTaggedData(value) ? undefined : tag;
    }
    default:
      return `a ${typeof value}`;
  }
}

/**
 * Whether an object with a `Symbol.toStringTag` has its content in its properties, as the records of many libraries do. Classes such as
 * `Headers` and `Blob` have a tag too, but they hide their content, even if an application has added a property.
 */
function isTaggedData(value: object): boolean {
  const prototype: unknown = Object.getPrototypeOf(value);
  if (prototype === Object.prototype || prototype === null) return true;
  const builtIn: unknown = Reflect.get(globalThis, Reflect.get(value, Symbol.toStringTag) as string);
  if (typeof builtIn === "function" && builtIn.prototype && value instanceof builtIn) return false;
  return Object.keys(value).length > 0 && !OPAQUE_TYPES.some((isOfType) => isOfType(value));
}

/** Gives equal arguments the same text, whatever the order of their properties. */
export function sortProperties(json: string): string {
  return JSON.stringify(JSON.parse(json), (_name, value: unknown) => {
    return isObject(value) ? Object.fromEntries(Object.entries(value).sort(([one], [other]) => (one < other ? -1 : 1))) : value;
  });
}

export function decodeArguments(value: Buffer, isLossy = false): object {
  if (value.length === 0) return {};
  const text = value.toString();
  let args: unknown;
  try {
    args = JSON.parse(text);
  } catch (cause) {
    throw new Reject("the value is not a JSON object", { cause });
  }
  if (!isObject(args)) throw new Reject("the value is not a JSON object");
  if (!isLossy) guardInexactValues(args, value, text);
  return args;
}

function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
