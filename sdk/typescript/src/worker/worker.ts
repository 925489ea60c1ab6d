// A worker as the application sees it. Its streams and its state machine are on the stream thread.

import { MessageChannel, type MessagePort } from "node:worker_threads";
import { asHQueueError, HQueueError } from "../errors";
import { checkOptions } from "../options";
import type { Session } from "../session";
import { ignorable, soon } from "../time";
import { hire } from "./host";
import { fromPlain, type ToApplication, type ToStreams, type WorkerState } from "./mail";
import type { Failure } from "./push";
import { type Handler, Runner } from "./runner";
import { Starts } from "./starts";
import { describeSubscription, type SubscribeOptions, type Subscription } from "./subscription";
import { type TaskLink, TASKS } from "./tasks";

/**
 * A running worker. It keeps the process alive until it is closed, and never stops trying to reach the brokers. When it reconnects, it
 * reports its recent results, so that those jobs do not run again.
 *
 * Handlers run on the application's thread. The SDK keeps its streams and heartbeats in one worker thread, so a handler that blocks the
 * event loop keeps its job. The code of that thread is embedded in the package, so bundlers need no configuration.
 */
export interface Worker {
  /** For health checks. */
  readonly state: WorkerState;
  /** The most recent background error. It stays after the worker has recovered. */
  readonly lastError: HQueueError | undefined;
  /** Counts the connections that the worker has lost, including those that it has replaced at once. */
  readonly disconnects: number;
  /** Resolves when the worker has drained. Rejects with `TIMEOUT` if handlers outlast the drain, and if the SDK's thread has failed. */
  readonly closed: Promise<void>;
  /** Starts no further message, waits for the running handlers, and settles like `closed`. */
  close(): Promise<void>;
}

class ThreadWorker implements Worker {
  state: WorkerState = "CONNECTING";
  lastError: HQueueError | undefined;
  disconnects = 0;
  readonly closed: Promise<void>;
  readonly #session: Session;
  readonly #runner: Runner;
  readonly #tasks: TaskLink | undefined;
  readonly #port: MessagePort;
  readonly #dismiss: () => void;
  readonly #starts = new Starts();
  #isWakeupScheduled = false;
  /** The slots with a result that no mail has announced. */
  readonly #unannounced: number[] = [];
  #onStarted: (() => void) | undefined;
  #onStopped: (error: HQueueError | undefined) => void = () => undefined;
  readonly #post = (mail: ToStreams) => this.#port.postMessage(mail);

  /** This wakes the stream thread at once, because the next handler starts in the same turn of the event loop. */
  readonly #progress = (slot: number, consumed: number) => {
    this.#starts.setProgress(slot, consumed);
    this.#post([...this.#unannounced.splice(0), slot]);
  };

  readonly #answer = (slot: number, consumed: number, failure: Failure | undefined) => {
    if (failure) return this.#post({ kind: "failed", slot, consumed, failure });
    this.#starts.finish(slot, consumed);
    this.#unannounced.push(slot);
    if (this.#isWakeupScheduled) return;
    this.#isWakeupScheduled = true;
    soon(() => {
      this.#isWakeupScheduled = false;
      if (this.#unannounced.length > 0) this.#post(this.#unannounced.splice(0));
    });
  };

  constructor(session: Session, subscription: Subscription, handler: Handler, tasks: TaskLink | undefined, onStarted: () => void) {
    const starts = this.#starts;
    const { port1, port2 } = new MessageChannel();
    this.#session = session;
    this.#runner = new Runner(handler, starts, session.log, subscription.label, tasks);
    this.#tasks = tasks;
    if (tasks) tasks.add = (task) => this.#post({ kind: "addTask", task });
    this.#port = port1;
    this.#onStarted = onStarted;
    this.closed = ignorable(new Promise((resolve, reject) => (this.#onStopped = (error) => (error ? reject(error) : resolve()))));
    this.#dismiss = hire({ port: port2, settings: session.brokers.settings, subscription, starts: starts.memory }, (error) =>
      this.#end(error),
    );
    port1.on("message", (mail: ToApplication) => this.#receive(mail));
    session.workers.add(this);
  }

  close(): Promise<void> {
    // If a hung job has already started the drain, this starts its timeout.
    if (this.state !== "STOPPED") this.#post({ kind: "drain" });
    this.#noteDraining();
    return this.closed;
  }

  #noteDraining(): void {
    if (!this.#isOpen()) return;
    this.state = "STOPPING";
    this.#runner.drain();
  }

  giveUp(): void {
    this.#post({ kind: "giveUp" });
  }

  #isOpen(): boolean {
    return this.state !== "STOPPING" && this.state !== "STOPPED";
  }

  #receive(mail: ToApplication): void {
    switch (mail.kind) {
      case "offers":
        this.#runner.compareClocks(mail.sentAt);
        // Each gets its own turn, so that a quick handler has its result before the next one can block the event loop.
        for (const offer of mail.offers)
          soon(() => this.#runner.run(offer, this.#progress, this.#answer).catch((error) => this.#end(asHQueueError(error))));
        break;
      case "addSlots":
        this.#starts.grow(mail.memory);
        break;
      case "draining":
        this.#noteDraining();
        break;
      case "abandon":
        this.#runner.abandon(mail.slot, mail.why);
        break;
      case "log":
        this.#session.log.write(mail.level, mail.text);
        break;
      case "error":
        if (mail.isLast) this.lastError = fromPlain(mail.error);
        this.#session.log.report(fromPlain(mail.error));
        break;
      case "state":
        if (this.#isOpen()) this.state = mail.state;
        this.disconnects = mail.disconnects;
        break;
      case "failedForGood":
        this.#runner.logFinal(mail.job, mail.why);
        break;
      case "attached":
        this.#tasks?.onAttach();
        this.#onStarted?.();
        this.#onStarted = undefined;
        break;
      case "stopped":
        this.#end(mail.error && fromPlain(mail.error));
    }
  }

  #end(error: HQueueError | undefined): void {
    if (this.state === "STOPPED") return;
    this.state = "STOPPED";
    this.#port.close();
    this.#dismiss();
    this.#session.workers.delete(this);
    this.#runner.drain();
    this.#runner.abandonAll();
    this.lastError = error ?? this.lastError;
    // A failure to start is reported by `subscribe`.
    if (error && !this.#onStarted) {
      this.#session.log.write("error", `a worker has stopped: ${error.message}`);
      this.#session.log.report(error);
    }
    this.#onStopped(error);
  }
}

export async function startWorker(
  session: Session,
  queue: string,
  name: string,
  handler: Handler,
  options: SubscribeOptions & { [TASKS]?: TaskLink },
): Promise<Worker> {
  if (typeof handler !== "function") throw new TypeError("the handler must be a function");
  const { signal, [TASKS]: tasks } = checkOptions("subscribe", options);
  const subscription = describeSubscription(queue, name, options, tasks?.list());
  signal?.throwIfAborted();
  session.checkNotClosing();
  return new Promise((resolve, reject) => {
    const worker: Worker = new ThreadWorker(session, subscription, handler, tasks, () => resolve(worker));
    const close = () => void worker.close();
    signal?.addEventListener("abort", close, { once: true });
    // These rejections have an effect only if the worker stops before it has started.
    worker.closed
      .then(() => reject(signal?.aborted ? signal.reason : new HQueueError("CLOSED", "the client is closed")), reject)
      .finally(() => signal?.removeEventListener("abort", close));
  });
}
