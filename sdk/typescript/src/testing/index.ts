/**
 * A real broker for tests.
 *
 * @module hqueue-sdk/testing
 */

import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { BoundSocket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { now, sleep } from "../time";
import { findBinary } from "./binary";

/** Long enough for an overloaded CI machine. A broker that exits is reported at once. */
const START_TIMEOUT_MS = 60_000;
/** Short, because every test waits for a start. */
const POLL_MS = 10;

/** The options of `Broker.start`. */
export interface BrokerOptions {
  /** The default is `HQUEUE_BIN`, else the project's package `hqueue-server`, else `hqueue` on the `PATH`. */
  binary?: string | undefined;
  /** Additional flags for `hqueue standalone`. */
  flags?: readonly string[] | undefined;
}

function isRunning(child: ChildProcess): boolean {
  return child.exitCode === null && child.signalCode === null;
}

/**
 * A bound socket that does not listen keeps the kernel from giving the port to another process while the broker is down.
 * Only Linux lets the broker share it. The class is new in Node.js 26.4, and other runtimes may lack it.
 */
function reservePort(): BoundSocket | undefined {
  if (process.platform !== "linux" || BoundSocket === undefined) return undefined;
  return new BoundSocket({ host: "127.0.0.1" });
}

/** A broker process for tests, on a free port and with a temporary data directory. */
export class Broker {
  /** Holds `data` and `log`. */
  readonly directory: string;
  readonly #binary: string;
  readonly #flags: readonly string[];
  // The settings of a real cluster must not reach this broker or its commands.
  readonly #environment = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("HQUEUE_")));
  #reservation: BoundSocket | undefined;
  #address: string;
  #child: ChildProcess | undefined;

  private constructor(options: BrokerOptions) {
    this.#binary = findBinary(options.binary);
    this.#flags = options.flags ?? [];
    this.directory = mkdtempSync(join(tmpdir(), "hqueue-"));
    this.#reservation = reservePort();
    this.#address = `127.0.0.1:${this.#reservation?.address().port ?? 0}`;
  }

  /** Starts an empty broker, and waits until it accepts clients. */
  static async start(options: BrokerOptions = {}): Promise<Broker> {
    const broker = new Broker(options);
    try {
      await broker.restart();
    } catch (error) {
      await broker.close();
      throw error;
    }
    return broker;
  }

  /** The address to give to `connect`. */
  get url(): string {
    return `hqueue://${this.#address}`;
  }

  /** Runs an `hqueue` command against this broker, and returns its output. */
  async run(...args: string[]): Promise<string> {
    const env = { ...this.#environment, HQUEUE_CONNECT: this.url };
    const command = promisify(execFile)(this.#binary, args, { env, maxBuffer: Infinity });
    command.child.stdin?.end();
    return (await command).stdout;
  }

  /** Ends the broker as a crash would. */
  async kill(): Promise<void> {
    const child = this.#child;
    if (child === undefined || !isRunning(child)) return;
    child.ref();
    child.kill("SIGKILL");
    await once(child, "exit");
  }

  /** Kills the broker if it is running, and starts it with the same address and data. */
  async restart(): Promise<void> {
    await this.kill();
    const log = join(this.directory, "log");
    const child = this.#spawn(log);
    await once(child, "spawn");
    this.#child = child;
    const deadline = now() + START_TIMEOUT_MS;
    while (isRunning(child) && now() < deadline) {
      const address = /serving on (127\.0\.0\.1:\d+)\D/.exec(readFileSync(log, "utf8"))?.[1];
      if (address !== undefined) {
        this.#address = address;
        return;
      }
      await sleep(POLL_MS);
    }
    await this.kill();
    throw new Error(`the broker did not start:\n${readFileSync(log, "utf8")}`);
  }

  /** Kills the broker and deletes its data. */
  async close(): Promise<void> {
    await this.kill();
    this.#reservation?.close();
    this.#reservation = undefined;
    rmSync(this.directory, { recursive: true, force: true });
  }

  #spawn(log: string): ChildProcess {
    const args = ["standalone", "--data", join(this.directory, "data"), "--listen", this.#address, "--http", "127.0.0.1:0", ...this.#flags];
    const output = openSync(log, "w");
    try {
      const child = spawn(this.#binary, args, { env: this.#environment, stdio: ["ignore", output, output] });
      // A test that fails before `close` must neither hang nor leave its broker running.
      const kill = (): boolean => child.kill("SIGKILL");
      process.once("exit", kill);
      child.once("close", () => process.off("exit", kill));
      child.unref();
      return child;
    } finally {
      closeSync(output);
    }
  }
}
