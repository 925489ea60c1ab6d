// Passes the SDK's warnings and background errors to the application.

import type { HQueueError } from "./errors";

/** `console`, and the loggers of pino and winston, fit this interface. */
export interface Logger {
  warn(message: string): void;
  error(message: string): void;
}

/** An application's callback that throws or rejects must not affect the SDK. */
function shielded(callback: () => unknown): void {
  try {
    Promise.resolve(callback()).catch(() => undefined);
  } catch {
    // The failing callback is the only place where this could be reported.
  }
}

export class Log {
  readonly #logger: Logger;
  readonly #onError: ((error: HQueueError) => unknown) | undefined;
  readonly #warned = new Set<string>();

  constructor(logger: Logger = console, onError?: (error: HQueueError) => unknown) {
    this.#logger = logger;
    this.#onError = onError;
  }

  write(level: keyof Logger, text: string): void {
    shielded(() => this.#logger[level](`hqueue: ${text}`));
  }

  warnOnce(text: string): void {
    if (!this.#warned.has(text)) this.write("warn", text);
    this.#warned.add(text);
  }

  report(error: HQueueError): void {
    shielded(() => this.#onError?.(error));
  }
}
