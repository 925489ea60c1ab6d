// Enqueues in transactions of a real PostgreSQL server, with the usual drivers.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { drizzle } from "drizzle-orm/node-postgres";
import { EnqueueManyError, Tasks, type Transaction } from "hqueue-sdk";
import knex from "knex";
import pg from "pg";
import postgres from "postgres";
import { fromDrizzle } from "./adapters/drizzle";
import { fromKnex } from "./adapters/knex";
import { MANUAL } from "./manual";
import { startPostgres } from "./postgres";
import { all, atEnd, Broker, hqueue, PACKAGE, until } from "./support";

const HOUR_MS = 3_600_000;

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
  assert.ok(MANUAL.includes("{ query: (text, values) => tx.unsafe(text, values) }"));
  await sql.begin((tx) => mail.enqueue({ to: "Zoë\0" }, { ...keyed, transaction: { query: (text, values) => tx.unsafe(text, values) } }));

  const delayed = async () => (await broker.run("delayed", "list", "jobs")).match(/\d{4}-\S+Z/g) ?? [];
  await until("the relay", async () => (await all(queue.scan())).length === 2 && (await delayed()).length === 2);
  const stored = (await all(queue.scan())).map((message) => [message.json(), message.key, message.headers.region]);
  assert.deepEqual(stored, [
    [{ to: "COMMIT" }, "o'neil", "é"],
    [{ to: "Zoë\0" }, "o'neil", "é"],
  ]);
  for (const due of await delayed()) assert.equal(Math.round((Date.parse(due) - startedAt) / HOUR_MS), 1);
});

test("pools, connections and query builders", async (t) => {
  const url = await startPostgres(t);
  const pool = new pg.Pool({ connectionString: url });
  const builder = knex({ client: "pg", connection: url });
  // The server may stop before an ended pool has closed its sockets.
  pool.on("error", () => undefined);
  atEnd(t, () => Promise.all([pool.end(), builder.destroy()]));
  await pool.query(await hqueue("outbox", "sql"));
  const valuesIn = async (queue: string) => {
    const { rows } = await pool.query("SELECT value FROM hqueue_outbox.messages WHERE queue = $1 ORDER BY id", [queue]);
    return rows.map(({ value }) => JSON.parse(value));
  };

  const transactions: Record<string, (work: (transaction: Transaction) => Promise<void>) => Promise<void>> = {
    drizzle: (work) => drizzle(pool).transaction((tx) => work(fromDrizzle(tx))),
    knex: (work) => builder.transaction((trx) => work(fromKnex(trx))),
  };
  for (const [name, transact] of Object.entries(transactions)) {
    await t.test(`the manual's adapter for ${name} commits and rolls back`, async () => {
      const source = readFileSync(join(PACKAGE, `tests/adapters/${name}.ts`), "utf8");
      assert.ok(MANUAL.includes(source));
      const tasks = new Tasks(name);
      const mail = tasks.declare<{ to: string }>("mail");
      const mails = Array.from({ length: 1200 }, (_, n) => ({ to: `${n} o'Zoë\0 "\\ ? $1` }));
      const enqueueAll = async (transaction: Transaction) => {
        await mail.enqueue(mails[0], { transaction });
        await tasks.enqueueMany(mails.slice(1).map((each) => mail.job(each, { transaction })));
      };
      const declined = transact((transaction) => enqueueAll(transaction).then(() => Promise.reject(new Error("declined"))));
      await assert.rejects(declined, /declined/);
      await transact(enqueueAll);
      assert.deepEqual(await valuesIn(name), mails);
    });
  }

  await t.test("a pool and a client outside a transaction are refused", async (inner) => {
    const ping = new Tasks("refused").declare("ping");
    const client = await pool.connect();
    atEnd(inner, () => client.release());
    for (const transaction of [pool, client]) {
      await assert.rejects(ping.enqueue(undefined, { transaction }), { name: "TypeError", message: /not in a transaction/ });
    }
    await client.query("BEGIN");
    await ping.enqueue(undefined, { transaction: client });
    await client.query("COMMIT");
    assert.equal((await valuesIn("refused")).length, 1);
  });

  await t.test("an adapter of a pool is refused", async () => {
    const transaction: Transaction = { query: (text, values) => pool.query(text, values) };
    await assert.rejects(new Tasks("wrapped").declare("ping").enqueue(undefined, { transaction }), /not in a transaction/);
    assert.deepEqual(await valuesIn("wrapped"), []);
  });

  await t.test("an enqueue after a COMMIT that is in progress or has failed is refused", async (inner) => {
    const ping = new Tasks("late").declare("ping");
    const transaction = await pool.connect();
    atEnd(inner, () => transaction.release());
    const isRefused = () => assert.rejects(ping.enqueue(undefined, { transaction }), { name: "TypeError", message: /not in a transaction/ });
    await transaction.query("BEGIN");
    await Promise.all([transaction.query("COMMIT"), isRefused()]);
    await transaction.query("BEGIN; CREATE TABLE twice (n int UNIQUE DEFERRABLE INITIALLY DEFERRED); INSERT INTO twice VALUES (1), (1)");
    await transaction.query("COMMIT").then(() => assert.fail("the commit has succeeded"), isRefused);
    assert.deepEqual(await valuesIn("late"), []);
  });

  await t.test("enqueues that are not awaited stay between BEGIN and COMMIT", async (inner) => {
    const count = new Tasks("queued").declare<{ n: number }>("count");
    const transaction = await pool.connect();
    atEnd(inner, () => transaction.release());
    const values = [{ n: 1 }, { n: 2 }];
    await Promise.all([transaction.query("BEGIN"), ...values.map((each) => count.enqueue(each, { transaction })), transaction.query("COMMIT")]);
    assert.deepEqual(await valuesIn("queued"), values);
  });

  await t.test("a ROLLBACK during a bulk call leaves none of its jobs", async (inner) => {
    const tasks = new Tasks("raced");
    const ping = tasks.declare("ping");
    const transaction = await pool.connect();
    atEnd(inner, () => transaction.release());
    await transaction.query("BEGIN");
    const stored = tasks.enqueueMany(Array.from({ length: 3000 }, () => ping.job(undefined, { transaction })));
    const [error] = await Promise.all([stored.catch((thrown: unknown) => thrown), transaction.query("ROLLBACK")]);
    assert.ok(error instanceof EnqueueManyError);
    assert.match(error.message, /of which 1000 are stored only if their transaction commits: .*not in a transaction/);
    assert.ok(error.failures.every(({ maybeStored }) => !maybeStored));
    assert.deepEqual(await valuesIn("raced"), []);
  });
});

test("a bulk call gives each transaction its own jobs", async () => {
  const tasks = new Tasks("jobs");
  const ping = tasks.declare("ping");
  const written: string[] = [];
  const [a, b] = ["a", "b"].map((name): Transaction => ({
    async query(_text, values) {
      for (const [key] of values.join().matchAll(/key\d/g)) written.push(`${name} ${key}`);
    },
  }));
  await tasks.enqueueMany([a, a, b, b, a].map((transaction, n) => ping.job(undefined, { transaction, key: `key${n}` })));
  assert.deepEqual(written, ["a key0", "a key1", "b key2", "b key3", "a key4"]);
});
