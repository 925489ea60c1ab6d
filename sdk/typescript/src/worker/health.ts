// A worker's state, and the reports of its background errors. It runs on the stream thread.

import { HQueueError, isRefusal } from "../errors";
import { now } from "../time";
import { type ToApplication, toPlain, type WorkerState } from "./mail";

/** How often a lasting failure is logged again. */
const REPEAT_MS = 30_000;
/** Far more warnings than one registration gets. One that is forgotten is merely logged again. */
const MAX_WARNED = 100;

export class Health {
  readonly #label: string;
  readonly #post: (mail: ToApplication) => void;
  /** The addresses whose last answer was a refusal. */
  readonly #refusing = new Set<string>();
  readonly #quietUntil = new Map<string, number>();
  readonly #warned = new Set<string>();
  #isClogged = false;
  #disconnects = 0;
  #postedDisconnects = 0;
  #state: WorkerState = "CONNECTING";

  constructor(label: string, post: (mail: ToApplication) => void) {
    this.#label = label;
    this.#post = post;
  }

  update(isAttachedToAll: boolean, isClogged: boolean): void {
    if (isClogged && !this.#isClogged) {
      const error = new HQueueError("HUNG", "every slot is held by a job that was given up and has not returned");
      this.#post({ kind: "error", error: toPlain(error), isLast: true });
      this.log("error", error.message);
    }
    this.#isClogged = isClogged;
    if (isAttachedToAll) this.#refusing.clear();
    const state = isClogged || this.#refusing.size > 0 ? "REFUSED" : isAttachedToAll ? "ACTIVE" : "CONNECTING";
    const disconnects = this.#disconnects;
    if (state !== this.#state || disconnects !== this.#postedDisconnects) this.#post({ kind: "state", state, disconnects });
    this.#state = state;
    this.#postedDisconnects = disconnects;
  }

  lost(address: string, error: HQueueError): void {
    this.#disconnects += 1;
    this.failed(address, "lost a stream, and is trying again", error);
  }

  /** The brokers repeat their warnings at every registration, so each is logged once. */
  attached(warnings: readonly string[]): void {
    this.#refusing.clear();
    if (this.#warned.size > MAX_WARNED) this.#warned.clear();
    for (const warning of warnings) {
      if (!this.#warned.has(warning)) this.log("warn", warning);
      this.#warned.add(warning);
    }
  }

  failed(address: string, what: string, error: HQueueError): void {
    const isRefused = isRefusal(error);
    if (isRefused) this.#refusing.add(address);
    else this.#refusing.delete(address);
    // While the worker is refused, its last error says why.
    this.#post({ kind: "error", error: toPlain(error), isLast: isRefused || this.#refusing.size === 0 });
    if (this.#isDue(`${address} ${what} ${error.code}`)) this.log(isRefused ? "error" : "warn", `${what}: ${error.message}`);
  }

  log(level: "warn" | "error", text: string): void {
    this.#post({ kind: "log", level, text: `${this.#label}: ${text}` });
  }

  #isDue(kind: string): boolean {
    for (const [each, until] of this.#quietUntil) if (until <= now()) this.#quietUntil.delete(each);
    if (this.#quietUntil.has(kind)) return false;
    this.#quietUntil.set(kind, now() + REPEAT_MS);
    return true;
  }
}
