// Random ids for invented keys. They are cut from a page of digits, because `randomUUID` joins twenty strings for each.

import { randomBytes } from "node:crypto";

/** 128 bits make a collision as unlikely as for a UUID. */
const ID_DIGITS = 32;
/** Enough for the draw to be a small part of each id's cost. */
const PAGE_BYTES = 4096;

let page = "";
let used = 0;

export function randomId(): string {
  if (used === page.length) {
    page = randomBytes(PAGE_BYTES).toString("hex");
    used = 0;
  }
  used += ID_DIGITS;
  return page.slice(used - ID_DIGITS, used);
}
