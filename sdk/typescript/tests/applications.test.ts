// Whole programs, each in a process of its own.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { build, type BuildOptions } from "esbuild";
import { all, Broker, directory, PACKAGE, reservePort, until } from "./support";

async function compile(name: string, options: BuildOptions = {}): Promise<string> {
  const outfile = options.outfile ?? join(PACKAGE, `tests/build/${name}.mjs`);
  await build({ entryPoints: [join(PACKAGE, `tests/programs/${name}.ts`)], platform: "node", tsconfigRaw: {}, ...options, outfile });
  return outfile;
}

describe("applications", { concurrency: true }, () => {
  for (const format of ["cjs", "esm"] as const) {
    test(`a handler that blocks the event loop keeps its job in a minified ${format} bundle`, async (t) => {
      const folder = directory(t);
      const outfile = join(folder, format === "esm" ? "app.mjs" : "app.cjs");
      const bundle = await compile("blocking", { bundle: true, minify: true, format, outfile });
      const broker = await Broker.start(t);
      const queue = await broker.client().ensureQueue("q", { partitions: 1 });
      await broker.run("add_subscriber", "q", "s", "--ordering", "none", "--worker-timeout", "5s", "--max-attempts", "1");
      const blocked = broker.node(bundle, { GATE: join(folder, "gate") });
      await blocked.prints("ready");
      await queue.put("t", "block");
      await blocked.prints("block 1");
      // This is longer than the broker waits for a silent worker.
      const timedOut = sleep(7000);

      // Only the blocked worker is attached, so these are pushed to it, and it has to give them back.
      for (const value of "abc") await queue.put("t", value);
      const seen: string[] = [];
      const other = await queue.subscribe("s", (message) => seen.push(`${message.text()} ${message.attempt}`));
      await until("the other messages", () => seen.length >= 3);
      await timedOut;
      writeFileSync(join(folder, "gate"), "");
      await until("no lag", async () => (await queue.lag("s")).messages === 0);
      assert.deepEqual(seen.sort(), ["a 1", "b 1", "c 1"]);

      await other.close();
      await queue.put("t", "after");
      await blocked.prints("after 1");
      blocked.process.kill("SIGTERM");
      assert.equal(await blocked.succeeds(), "ready\nblock 1\nafter 1\n");
      assert.equal(blocked.errors, "");
    });
  }

  test("an Express service survives a restart of the broker, and drains on SIGTERM", async (t) => {
    const broker = await Broker.start(t);
    const port = reservePort(t);
    const service = broker.node(await compile("service"), { PORT: String(port) });
    const ask = (path: string, method = "GET") => fetch(`http://127.0.0.1:${port}${path}`, { method, headers: { connection: "close" } });
    const post = async (value: string) => assert.equal((await ask(`/events/${value}`, "POST")).status, 200);
    const health = (state: string) => until(state, async () => (await (await ask("/health")).text()) === state);
    await service.prints("listening");
    await post("before");
    await service.prints("begin before");

    await broker.program.kill();
    await health("CONNECTING");
    const during = Array.from({ length: 20 }, (_, number) => `during-${number}.`);
    const posted = Promise.all(during.map(post));
    await broker.restart();
    await posted;
    await health("ACTIVE");
    for (const value of during) await service.prints(`begin ${value}`);

    await post("slow");
    await service.prints("begin slow");
    service.process.kill("SIGTERM");
    await service.succeeds();
    const events = broker.client().queue("events");
    const stored = (await all(events.scan())).map((message) => message.text());
    assert.deepEqual(stored.sort(), ["before", ...during, "slow", "sent while draining"].sort());
    assert.equal((await events.lag("counter")).messages, 0);
  });

  test("a worker runs its jobs although its threads have different clocks", async (t) => {
    const broker = await Broker.start(t);
    assert.equal(await broker.node(await compile("late")).succeeds(), "ran\n");
  });

  test("a careless application sends its messages, has no unhandled rejection, and exits", async (t) => {
    const broker = await Broker.start(t);
    const program = broker.node(await compile("careless"));
    await program.succeeds();
    assert.match(program.errors, /^hqueue: the producer of queue missing dropped 1 message: .*\n$/);
    const stored = await all(broker.client().queue("q").scan());
    assert.deepEqual(
      stored.map((message) => message.text()),
      ["put", "sent"],
    );
  });
});
