// Lets a `Date` in a job's arguments arrive as a `Date`.
//
// The value has its ISO string, which any language can read. A header says which strings are dates, as a sorted JSON array of paths:
// `[["due"],["lines","0","shippedAt"]]`. A job without dates has no such header.

import { types } from "node:util";
import type { Message } from "../message";
import { isTree, type Tree } from "./inexact";

export const DATES_HEADER = "typescript-dates";

/** Finds the dates while `JSON.stringify` visits the arguments, so that it also sees those in the result of a `toJSON` method. */
export class DateFinder {
  /** The objects that are being written, from the outermost one. */
  readonly #open: { name: string; value: object }[] = [];
  readonly #paths: string[] = [];

  /** Takes the arguments of a replacer. */
  visit(holder: Tree, name: string, value: unknown): void {
    while (this.#open.length > 0 && this.#open.at(-1)?.value !== holder) this.#open.pop();
    if (isTree(value)) {
      this.#open.push({ name, value });
    } else if (typeof value === "string" && value.endsWith("Z") && types.isDate(holder[name])) {
      const parents = this.#open.slice(1).map((parent) => parent.name);
      this.#paths.push(JSON.stringify([...parents, name]));
    }
  }

  /** Equal arguments get the same text, whatever the order of their properties. */
  get header(): string | undefined {
    return this.#paths.length > 0 ? `[${this.#paths.sort().join()}]` : undefined;
  }
}

/** Changes `args`. It skips a path that leads to no date, since an operator may have put the job again with another value. */
export function restoreDates(args: object, message: Message): object {
  const header = message.headerBytes(DATES_HEADER);
  if (!header) return args;
  for (const path of JSON.parse(header.toString()) as string[][]) {
    const name = path.pop() ?? "";
    const holder = path.reduce(ownProperty, args);
    const text = ownProperty(holder, name);
    if (typeof text !== "string" || Number.isNaN(Date.parse(text))) continue;
    (holder as Tree)[name] = new Date(text);
  }
  return args;
}

function ownProperty(holder: unknown, name: string): unknown {
  return isTree(holder) && Object.hasOwn(holder, name) ? holder[name] : undefined;
}
