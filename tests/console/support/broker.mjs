import assert from "node:assert/strict";
import { execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { request } from "playwright-core";
import { eventually, TIMEOUT_MS } from "./wait.mjs";

/** A standalone broker on free loopback ports. */
export class Broker {
  url;
  /** For the SDKs. */
  address;
  tokens = {};
  #directory = mkdtempSync(join(tmpdir(), "hqueue-console-"));
  #security = join(this.#directory, "security");
  #process;
  #exited;
  #client;

  /** `principals` maps names to grants, and turns security on. */
  async start(principals) {
    const args = ["standalone", "--data", join(this.#directory, "data"), "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"];
    if (principals) {
      this.tokens.admin = this.#auth("init", "--host", "127.0.0.1");
      for (const [name, grants] of Object.entries(principals))
        this.tokens[name] = this.#auth("add", name, ...[grants].flat().flatMap((grant) => ["--grant", grant]));
      args.push("--security", this.#security);
    }
    this.#process = spawn(process.env.HQUEUE_BIN, args);
    this.#exited = once(this.#process, "exit");
    let output = "";
    for (const stream of [this.#process.stdout, this.#process.stderr]) stream.on("data", (chunk) => (output += chunk));
    this.url = await eventually(
      () => /console.*?(https?:\/\/127\.0\.0\.1:\d+)\D/i.exec(output)?.[1] ?? assert.fail(`no console address in: ${output}`),
    );
    this.address = /serving on (127\.0\.0\.1:\d+)/.exec(output)[1];
    const extraHTTPHeaders = { Connection: "close", ...(principals && { Authorization: `Bearer ${this.tokens.admin}` }) };
    this.#client = await request.newContext({
      baseURL: this.url,
      ignoreHTTPSErrors: true,
      extraHTTPHeaders,
      timeout: TIMEOUT_MS,
    });
    await eventually(async () => assert.ok((await this.#client.get("/readyz")).ok()));
  }

  async stop() {
    this.#process?.kill("SIGKILL");
    await this.#exited;
    await this.#client?.dispose();
    rmSync(this.#directory, { recursive: true, force: true });
  }

  /** Connects the command line or an SDK, as the administrator. */
  get environment() {
    const security = this.tokens.admin && { HQUEUE_TOKEN: this.tokens.admin, HQUEUE_TLS_CA: join(this.#security, "ca.pem") };
    return { ...process.env, HQUEUE_CONNECT: this.address, ...security };
  }

  command(...args) {
    return new Promise((resolve) => {
      execFile(process.env.HQUEUE_BIN, args, { env: this.environment }, (error, stdout) =>
        resolve({ code: error ? error.code : 0, stdout }),
      );
    });
  }

  revoke(name) {
    this.#auth("remove", name);
    this.#process.kill("SIGHUP");
  }

  get = (path) => this.#call("GET", path);
  post = (path, data) => this.#call("POST", path, data);
  createQueue = (name, partitions = 1) => this.post("/queues", { name, partitions, ttl_seconds: 86_400 });
  subscribe = (queue, name, fields = {}) =>
    this.post(`/queues/${queue}/subscribers`, {
      name,
      from: "earliest",
      ...fields,
      options: { ...(fields.addresses && { destinations: "any" }), ...fields.options },
    });
  publish = (queue, values, { topic = "t", ...fields } = {}) =>
    this.post(`/queues/${queue}/messages`, { messages: values.map((value) => ({ topic, value })), ...fields });

  async #call(method, path, data) {
    const response = await this.#client.fetch(`/api/v1${path}`, { method, data });
    const text = await response.text();
    assert.ok(response.ok(), `${method} ${path}: ${text}`);
    return text && JSON.parse(text);
  }

  #auth(command, ...args) {
    return execFileSync(process.env.HQUEUE_BIN, ["auth", command, this.#security, ...args], {
      encoding: "utf8",
      stdio: "pipe",
    }).trim();
  }
}
