// Enqueues in transactions of a real PostgreSQL server, with the usual drivers.

import assert from "node:assert/strict";
import { chmodSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { Tasks } from "hqueue-sdk";
import pg from "pg";
import postgres from "postgres";
import { all, atEnd, Broker, directory, freePort, hqueue, run, until } from "./support";

const VERSIONS = "/usr/lib/postgresql";
const HOUR_MS = 3_600_000;

async function startPostgres(t: TestContext): Promise<string> {
  const folder = directory(t);
  const tools = join(VERSIONS, readdirSync(VERSIONS)[0], "bin");
  const runTool = (name: string, ...flags: string[]) => {
    // PostgreSQL refuses to run as root.
    const asUser = process.getuid?.() === 0 ? ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups"] : [];
    const [command, ...args] = [...asUser, join(tools, name), "--pgdata=data", ...flags];
    return run(command, args, folder);
  };
  chmodSync(folder, 0o777);
  await runTool("initdb", "--no-sync", "--auth=trust", "--username=shop", "--encoding=UTF8", "--no-locale");
  const port = await freePort();
  await runTool("pg_ctl", "--log=log", `--options=-h 127.0.0.1 -p ${port} -k ''`, "start");
  atEnd(t, () => runTool("pg_ctl", "--mode=immediate", "stop"));
  return `postgres://shop@127.0.0.1:${port}/postgres`;
}

test("a job is stored if its transaction commits", async (t) => {
  const url = await startPostgres(t);
  const transaction = new pg.Client(url);
  const sql = postgres(url);
  await transaction.connect();
  atEnd(t, () => Promise.all([transaction.end(), sql.end()]));
  await transaction.query(await hqueue("outbox", "sql"));
  const broker = await Broker.start(t, "--outbox", url);
  const queue = await broker.client().ensureQueue("jobs", { partitions: 1 });
  const closed = broker.client();
  await closed.close();
  const tasks = new Tasks("jobs", { client: closed });
  const mail = tasks.declare<{ to: string }>("mail");
  const keyed = { key: "o'neil", headers: { region: "é" } };

  const startedAt = Date.now();
  for (const end of ["ROLLBACK", "COMMIT"]) {
    await transaction.query("BEGIN");
    const kinds = [{ delayMs: HOUR_MS }, { deliverAt: new Date(Date.now() + HOUR_MS) }, keyed];
    await tasks.enqueueMany(kinds.map((options) => mail.job({ to: end }, { transaction, ...options })));
    await transaction.query(end);
  }
  await sql.begin((inner) =>
    mail.enqueue({ to: "Zoë\0" }, { ...keyed, transaction: { query: (text, values) => inner.unsafe(text, values) } }),
  );

  const delayed = async () => (await broker.run("delayed", "list", "jobs")).match(/\d{4}-\S+Z/g) ?? [];
  await until("the relay", async () => (await all(queue.scan())).length === 2 && (await delayed()).length === 2);
  const stored = (await all(queue.scan())).map((message) => [message.json(), message.key, message.headers.region]);
  assert.deepEqual(stored, [
    [{ to: "COMMIT" }, "o'neil", "é"],
    [{ to: "Zoë\0" }, "o'neil", "é"],
  ]);
  for (const due of await delayed()) assert.equal(Math.round((Date.parse(due) - startedAt) / HOUR_MS), 1);
});
