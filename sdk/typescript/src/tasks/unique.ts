// The hash that equal unique jobs share. sdk/protocol.md specifies it, so that it is the same in every language.

import { hash } from "node:crypto";
import { type Data, KEY_HEADER } from "../message";
import { Writer } from "../wire/writer";
import { comparedHeaders, type Headers } from "./headers";
import { isTree } from "./inexact";

export const UNIQUE_HEADER = "hq-unique";
/** With the hash, this is the key of a job that has none, so that equal jobs reach the same partition. */
export const UNIQUE_KEY_PREFIX = "hq-unique-";
/** These identify one enqueue, or repeat another part of the hash. */
const UNHASHED_HEADERS = new Set([KEY_HEADER, UNIQUE_HEADER, "hq-delayed", "hq-outbox", "django-task-id"]);
/** Every SDK takes this much of a SHA-256, so that a job from another language gets the same key. */
const HASH_DIGITS = 32;

export function shortHash(data: Data): string {
  return hash("sha256", data).slice(0, HASH_DIGITS);
}

/** `key` is the application's, or empty. */
export function uniqueHash(task: string, key: Data, json: string, headers: Headers): string {
  const parts = new Writer().sized(task).sized(key).sized(sortedJson(JSON.parse(json)));
  for (const [name, value] of comparedHeaders(headers)) {
    if (!UNHASHED_HEADERS.has(name)) parts.sized(name).sized(value);
  }
  return shortHash(parts.fields());
}

/** `JSON.stringify` cannot write this order: any object lists "9" before "10", and both before other names. */
function sortedJson(value: unknown): string {
  if (!isTree(value)) return JSON.stringify(value);
  if (Array.isArray(value)) return `[${value.map(sortedJson).join()}]`;
  const names = Object.keys(value).sort();
  return `{${names.map((name) => `${JSON.stringify(name)}:${sortedJson(value[name])}`).join()}}`;
}
