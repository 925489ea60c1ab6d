// One socket to a broker. It carries pipelined calls, and after a successful `attach` the frames of a stream.

import { connect as connectTcp, isIP, type Socket } from "node:net";
import { connect as connectTls, type SecureContext, TLSSocket } from "node:tls";
import { describe, HQueueError, withMaybeStored } from "../errors";
import { afterThisTurn, afterTimeout, type Cancel, now, startTimer } from "../time";
import { callHeader, decodeReply, frameHeader, Frames, RESULT, sequenceOf } from "../wire/framing";
import type { Struct } from "../wire/reader";
import { Writer } from "../wire/writer";
import { splitAddress } from "./address";

/** The broker's limit while its replies are in order. */
const MAX_IN_FLIGHT = 64;
/** One timer checks the deadlines of all calls, which is cheaper than a timer for each. */
const CHECK_MS = 100;
/** A healthy broker answers sooner, so this is when a client starts to look for another. */
const SLOW_MS = 500;
/** Bounds how long a call that nobody waits for can delay the exit. */
const NOTIFY_MS = 2000;
/** Longer than a broker takes to refuse a put for a dead owner, and short enough for a retry within a web request. */
const SILENT_MS = 3000;
/** Node does not show how much of a write has arrived, so a large call gets the time that it takes at 4 Mbit/s. */
const SLOW_BYTES_PER_MS = 500;

/** How much silence a repeatable call accepts. It doubles with each timeout, so that a slow broker still succeeds. */
export function patienceMs(timeouts: number): number {
  return SILENT_MS * 2 ** timeouts;
}

export interface CallLimits {
  /** If it is aborted before the call's turn, the call is not sent. */
  signal?: AbortSignal | undefined;
  /** The call times out after this much silence, which may be infinite. Without it, waiting for the call does not count as silence. */
  patienceMs?: number | undefined;
}

interface Call extends CallLimits {
  method: string;
  args: Buffer;
  deadline: number;
  sequence: number;
  sentAt: number;
  resolve(reply: Struct): void;
  reject(error: unknown): void;
}

export interface StreamListener {
  frame(body: Buffer): void;
  closed(error: HQueueError): void;
}

/** It keeps the process alive only while a call waits. */
export class Connection {
  readonly address: string;
  lastHeard = now();
  /** Whether the broker has ended the connection in an orderly way, before anything failed. */
  isEndedByBroker = false;
  /** Called repeatedly while a call is overdue. */
  onSlow: (() => void) | undefined;
  readonly closed: Promise<void>;
  #onClosed: (() => void) | undefined;
  readonly #socket: Socket;
  readonly #frames = new Frames();
  #unsent: Call[] = [];
  readonly #inFlight: Call[] = [];
  #maxInFlight = MAX_IN_FLIGHT;
  #sequence = 0;
  /** For how long this process has been running and waiting for a reply without receiving anything. */
  #silentMs = 0;
  #checkedAt = 0;
  #isConnected = false;
  #isRetired = false;
  #isFlushScheduled = false;
  #cancelCheck: Cancel | undefined;
  #failure: HQueueError | undefined;
  /** The frames of a stream that arrive before it has a listener. */
  #early: Buffer[] | undefined;
  #listener: StreamListener | undefined;

  /** Calls may be made at once. They are sent when the socket is connected and the broker's certificate is verified. */
  constructor(address: string, secureContext: SecureContext | undefined) {
    const { host, port } = splitAddress(address);
    this.address = address;
    this.closed = new Promise((resolve) => (this.#onClosed = resolve));
    this.#socket = secureContext
      ? connectTls({ host, port, secureContext, rejectUnauthorized: true, ...(!isIP(host) && { servername: host }) })
      : connectTcp({ host, port });
    this.#socket.setNoDelay(true);
    this.#socket.once(secureContext ? "secureConnect" : "connect", () => {
      this.#isConnected = true;
      this.#flush();
    });
    this.#socket.on("data", (chunk: Buffer) => this.#receive(chunk));
    this.#socket.on("error", (error) => this.close(this.#socketError(error)));
    this.#socket.on("end", () => (this.isEndedByBroker = !this.#failure));
    this.#socket.on("close", () => this.close(this.networkError("the broker closed it")));
  }

  get isUsable(): boolean {
    return !this.#failure && !this.#isRetired;
  }

  get isIdle(): boolean {
    return this.#inFlight.length === 0 && this.#unsent.length === 0;
  }

  call(method: string, args: Buffer, deadline: number, { signal, patienceMs }: CallLimits = {}): Promise<Struct> {
    if (this.#failure) return Promise.reject(this.#failure);
    return new Promise((resolve, reject) => {
      if (this.isIdle) this.#socket.ref();
      this.#unsent.push({ method, args, deadline, signal, patienceMs, sequence: 0, sentAt: 0, resolve, reject });
      this.#scheduleCheck();
      this.#scheduleFlush();
    });
  }

  /** Makes a call whose outcome does not matter. */
  notify(method: string, args: Buffer): void {
    this.call(method, args, now() + NOTIFY_MS).catch(() => undefined);
  }

  /** Lets the broker answer each put as soon as it has finished. If it refuses, its replies stay in order. */
  async reorderReplies(deadline: number): Promise<void> {
    const reply = await this.call("reorderReplies", new Writer().finish(), deadline, { patienceMs: SILENT_MS }).catch(() => undefined);
    this.#maxInFlight = Math.max(reply?.number(RESULT) ?? 0, MAX_IN_FLIGHT);
  }

  listen(listener: StreamListener): void {
    this.#listener = listener;
    if (this.#failure) return listener.closed(this.#failure);
    this.#guarded(() => this.#early?.splice(0).forEach((body) => listener.frame(body)));
  }

  sendFrames(bodies: Buffer[]): void {
    if (!this.#failure) this.#socket.write(Buffer.concat(bodies.flatMap((body) => [frameHeader(body.length), body])));
  }

  /** Closes the connection once its calls have ended. */
  retire(): void {
    this.#isRetired = true;
    if (this.isIdle) this.close();
  }

  close(error = this.networkError("the client closed it")): void {
    if (this.#failure) return;
    this.#failure = error;
    this.#cancelCheck?.();
    this.#socket.destroy();
    // With TLS 1.3, a broker refuses a client certificate after the first call was sent, but does not read that call.
    const mayHaveStarted = error.code !== "CERTIFICATE";
    for (const call of this.#inFlight.splice(0)) call.reject(withMaybeStored(error, mayHaveStarted));
    for (const call of this.#unsent.splice(0)) call.reject(error);
    this.#onClosed?.();
    this.#listener?.closed(error);
  }

  networkError(why: string, cause?: unknown): HQueueError {
    const what = this.#isConnected ? "lost the connection to" : "cannot connect to";
    return new HQueueError("NETWORK", `${what} ${this.address}: ${why}`, { retryable: true, cause });
  }

  #socketError(error: NodeJS.ErrnoException): HQueueError {
    const isUnverified = this.#socket instanceof TLSSocket && Boolean(this.#socket.authorizationError);
    const isRefused = /^ERR_SSL_.*ALERT_(.*CERTIFICATE|UNKNOWN_CA|ACCESS_DENIED|DECRYPT_ERROR)/.test(error.code ?? "");
    if (!isUnverified && !isRefused) return this.networkError(error.message || String(error.code), error);
    return new HQueueError("CERTIFICATE", `a certificate was not accepted at ${this.address}: ${error.message}`, { cause: error });
  }

  /** The calls of one turn of the event loop share a write. */
  #scheduleFlush(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    afterThisTurn(() => {
      this.#isFlushScheduled = false;
      this.#flush();
    });
  }

  #flush(): void {
    if (!this.#isConnected || this.#failure) return;
    const parts: Buffer[] = [];
    const sentAt = now();
    while (this.#inFlight.length < this.#maxInFlight) {
      const call = this.#unsent.shift();
      if (!call) break;
      if (call.signal?.aborted) {
        call.reject(call.signal.reason);
        continue;
      }
      this.#sequence = (this.#sequence + 1) | 0;
      call.sequence = this.#sequence;
      call.sentAt = sentAt;
      this.#inFlight.push(call);
      parts.push(callHeader(call.method, call.sequence, call.args.length), call.args);
    }
    if (parts.length > 0) this.#socket.write(Buffer.concat(parts));
    this.#rest();
  }

  #receive(chunk: Buffer): void {
    this.lastHeard = now();
    this.#silentMs = 0;
    this.#guarded(() => this.#frames.add(chunk, (body) => this.#onFrame(body)));
    if (this.#unsent.length > 0) this.#scheduleFlush();
    this.#rest();
  }

  #guarded(read: () => void): void {
    try {
      read();
    } catch (error) {
      this.close(this.networkError(`invalid data: ${describe(error)}`, error));
    }
  }

  #onFrame(body: Buffer): void {
    if (this.#failure) return;
    if (this.#listener) return this.#listener.frame(body);
    if (this.#early) return void this.#early.push(body);
    const sequence = sequenceOf(body);
    const index = this.#inFlight.findIndex((each) => each.sequence === sequence);
    const call = this.#inFlight[index];
    if (!call) throw new RangeError("a reply without a call");
    const reply = decodeReply(body, this.address, call.method);
    this.#inFlight.splice(index, 1);
    if (reply instanceof HQueueError) return call.reject(reply);
    if (call.method.startsWith("attach")) this.#early = [];
    call.resolve(reply);
  }

  #rest(): void {
    if (!this.isIdle) return;
    if (this.#isRetired) this.close();
    else this.#socket.unref();
  }

  #scheduleCheck(): void {
    const check = () => {
      const firedAt = now();
      afterTimeout(0, () => this.#check(firedAt));
    };
    this.#cancelCheck ??= startTimer(CHECK_MS, check, { ref: false });
  }

  /** Retires a silent connection, and ends the time of the calls that are better repeated on a new one. */
  #checkSilence(time: number): void {
    const oldest = this.#inFlight[0];
    if (oldest?.patienceMs === undefined) return;
    const waitedMs = time - Math.max(this.#checkedAt, this.lastHeard, oldest.sentAt);
    this.#checkedAt = time;
    // A check that is very late shows that this process has stalled.
    this.#silentMs += Math.min(Math.max(waitedMs, 0), SLOW_MS);
    const silentMs = this.#silentMs - oldest.args.length / SLOW_BYTES_PER_MS;
    if (silentMs < SILENT_MS) return;
    this.#isRetired = true;
    for (const call of [...this.#inFlight, ...this.#unsent]) {
      if (silentMs >= (call.patienceMs ?? Infinity)) call.deadline = time;
    }
  }

  /** Whatever had arrived by `time` has been read. */
  #check(time: number): void {
    this.#cancelCheck = undefined;
    this.#checkSilence(time);
    const timedOut = (call: Call, maybeStored: boolean) =>
      call.reject(new HQueueError("TIMEOUT", `${this.address} did not answer ${call.method} in time`, { retryable: true, maybeStored }));
    for (const call of this.#unsent) if (call.deadline <= time) timedOut(call, false);
    this.#unsent = this.#unsent.filter((call) => call.deadline > time);
    // A call that times out fails alone. The connection takes no new calls, and closes when the others have ended too.
    const overdue = this.#inFlight.filter((call) => call.deadline <= time);
    for (const call of overdue) timedOut(call, true);
    this.#isRetired ||= overdue.length > 0;
    if (overdue.length > 0 && overdue.length === this.#inFlight.length) return this.close(this.networkError("a call timed out"));
    if (time - (this.#inFlight[0]?.sentAt ?? time) > SLOW_MS) this.onSlow?.();
    if (this.isIdle) this.#rest();
    else this.#scheduleCheck();
  }
}
