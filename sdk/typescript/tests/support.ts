// Brokers and programs that end with their test.

import assert from "node:assert/strict";
import { type ChildProcess, execFile, spawn, type SpawnOptions } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { BoundSocket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { Client, type ClientOptions, type Logger } from "hqueue-sdk";

/** The tests run from tests/build. */
export const PACKAGE = fileURLToPath(new URL("../..", import.meta.url));
export const BROKER = process.env.HQUEUE_BIN ?? "hqueue";
const WAIT_MS = 60_000;

// The settings of a real cluster must not reach the tests.
for (const name of Object.keys(process.env)) {
  if (name.startsWith("HQUEUE_")) delete process.env[name];
}

const cleanUps = new WeakMap<TestContext, (() => unknown)[]>();

/** Unlike `t.after`, this runs the last function first. */
export function atEnd(t: TestContext, cleanUp: () => unknown): void {
  const stack = cleanUps.get(t) ?? [];
  if (stack.length === 0) {
    t.after(async () => {
      for (const each of stack.reverse()) await each();
    });
  }
  cleanUps.set(t, stack);
  stack.push(cleanUp);
}

export async function until<T>(what: string, condition: () => T | Promise<T>): Promise<NonNullable<T>> {
  const deadline = Date.now() + WAIT_MS;
  for (;;) {
    const result = await condition();
    if (result) return result;
    assert.ok(Date.now() < deadline, `timed out: ${what}`);
    await sleep(25);
  }
}

export async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const list = [];
  for await (const item of items) list.push(item);
  return list;
}

export function directory(t: TestContext): string {
  const path = mkdtempSync(join(tmpdir(), "hqueue-ts-"));
  atEnd(t, () => rmSync(path, { recursive: true, force: true }));
  return path;
}

export async function run(command: string, args: string[], cwd?: string): Promise<string> {
  try {
    return (await promisify(execFile)(command, args, { cwd, timeout: 2 * WAIT_MS })).stdout;
  } catch (error) {
    throw new Error(`${String(error)}\n${(error as { stdout?: string }).stdout}`, { cause: error });
  }
}

export function hqueue(...args: string[]): Promise<string> {
  return run(BROKER, args);
}

/** Until the test ends, the kernel gives this port to no other process. It refuses connections unless a server listens on it. */
export function reservePort(t: TestContext): number {
  const reservation = new BoundSocket({ host: "127.0.0.1" });
  atEnd(t, () => reservation.close());
  return reservation.address().port;
}

export class Lines implements Logger {
  readonly lines: string[] = [];
  readonly warn = (line: string) => void this.lines.push(line);
  readonly error = this.warn;

  with(text: string): string[] {
    return this.lines.filter((line) => line.includes(text));
  }
}

export class Program {
  readonly process: ChildProcess;
  output = "";
  errors = "";
  readonly #closed: Promise<unknown[]>;
  readonly #isGroup: boolean;

  /** With `detached`, it gets a process group of its own, and `kill` also ends the processes that it has started. */
  constructor(t: TestContext, command: string, args: string[], env: Record<string, string> = {}, options: SpawnOptions = {}) {
    this.#isGroup = options.detached ?? false;
    // Without NODE_TEST_CONTEXT, a program that has tests of its own reports them as usual.
    this.process = spawn(command, args, { ...options, env: { ...process.env, NODE_TEST_CONTEXT: undefined, ...env } });
    this.process.stdout?.on("data", (chunk) => (this.output += chunk));
    this.process.stderr?.on("data", (chunk) => (this.errors += chunk));
    this.#closed = once(this.process, "close");
    atEnd(t, () => this.kill());
  }

  async prints(text: string): Promise<void> {
    await until(`the output ${text}`, () => {
      assert.ok(this.output.includes(text) || this.process.exitCode === null, `it ended before ${text}: ${this.errors}`);
      return this.output.includes(text);
    });
  }

  /** Waits until it has ended by itself, and returns its output. */
  async succeeds(): Promise<string> {
    await until("the exit", () => this.process.exitCode !== null || this.process.signalCode);
    assert.deepEqual(await this.#closed, [0, null], this.errors + this.output);
    return this.output;
  }

  async kill(): Promise<void> {
    try {
      if (this.#isGroup && this.process.pid) process.kill(-this.process.pid, "SIGKILL");
      else this.process.kill("SIGKILL");
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
    }
    await this.#closed;
  }
}

export class Broker {
  readonly url: string;
  program!: Program;
  readonly #t: TestContext;
  readonly #flags: string[];

  private constructor(t: TestContext, flags: string[]) {
    this.url = `127.0.0.1:${reservePort(t)}`;
    this.#t = t;
    this.#flags = ["--data", join(directory(t), "data"), "--http", "127.0.0.1:0", ...flags];
  }

  static async start(t: TestContext, ...flags: string[]): Promise<Broker> {
    const broker = new Broker(t, flags);
    await broker.restart();
    return broker;
  }

  /** Kills the broker if it runs, and starts it with the same address and data. */
  async restart(): Promise<void> {
    await this.program?.kill();
    const program = new Program(this.#t, BROKER, ["standalone", "--listen", this.url, ...this.#flags]);
    this.program = program;
    await until("the broker", () => (program.errors + program.output).includes(`serving on ${this.url}`));
  }

  run(...args: string[]): Promise<string> {
    return hqueue(...args, "--connect", this.url);
  }

  client(options: ClientOptions = {}): Client {
    const client = new Client({ url: this.url, logger: new Lines(), ...options });
    atEnd(this.#t, () => client.close().catch(() => undefined));
    return client;
  }

  node(file: string, env: Record<string, string> = {}): Program {
    return new Program(this.#t, process.execPath, [file], { HQUEUE_CONNECT: this.url, ...env });
  }
}
