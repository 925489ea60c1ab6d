// The manual's examples, and what it says about hot reload, with the real tsx, NestJS, Prisma and Next.js from tests/frameworks.

import assert from "node:assert/strict";
import { appendFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { delimiter, join } from "node:path";
import { describe, test, type TestContext } from "node:test";
import pg from "pg";
import { EXAMPLES, MANUAL, save, saveExamples } from "./manual";
import { startPostgres } from "./postgres";
import { all, atEnd, BROKER, Broker, hqueue, PACKAGE, Program, reservePort, until } from "./support";

const FRAMEWORKS = join(PACKAGE, "tests/frameworks");
const COMPILER = { strict: true, skipLibCheck: true, module: "nodenext", target: "es2022", types: ["node"] };

/** These keep the tools from contacting their vendors. `prisma generate` would download the schema engine, which it never runs. */
const OFFLINE = {
  CHECKPOINT_DISABLE: "1",
  NEXT_IGNORE_INCORRECT_LOCKFILE: "1",
  NEXT_TELEMETRY_DISABLED: "1",
  PRISMA_SCHEMA_ENGINE_BINARY: "/bin/false",
  npm_config_offline: "true",
};

/** It is below the installed packages, because Next.js does not follow a link that leaves its root. */
class Project {
  readonly root: string;
  readonly #t: TestContext;
  readonly #broker: Broker;

  constructor(t: TestContext, broker: Broker, examples: string[]) {
    mkdirSync(join(FRAMEWORKS, "projects"), { recursive: true });
    this.root = mkdtempSync(join(FRAMEWORKS, "projects/shop-"));
    this.#t = t;
    this.#broker = broker;
    atEnd(t, () => rmSync(this.root, { recursive: true, force: true }));
    save(this.root, "package.json", '{ "type": "module" }');
    saveExamples(this.root, examples);
  }

  start(script: string, env: Record<string, string> = {}): Program {
    const PATH = join(FRAMEWORKS, "node_modules/.bin") + delimiter + process.env.PATH;
    const environment = { ...OFFLINE, PATH, NO_COLOR: "1", HQUEUE_CONNECT: this.#broker.url, ...env };
    return new Program(this.#t, "bash", ["-ec", script], environment, { cwd: this.root, detached: true });
  }

  edit(name: string, from: string, to: string): void {
    const text = readFileSync(join(this.root, name), "utf8");
    assert.ok(text.includes(from), `${name} lacks ${from}`);
    save(this.root, name, text.replace(from, to));
  }
}

/** Returns a command after checking that the manual has it. */
function shown(command: string): string {
  assert.ok(MANUAL.includes(`\`${command}\``), `the manual lacks ${command}`);
  return command;
}

const SCHEMA = `
generator client {
  provider = "prisma-client"
  output   = "generated/prisma"
}
datasource db {
  provider = "postgresql"
}
model Cart {
  account String @id
  state   String
}
`;

const CUSTOMER = `
import assert from "node:assert/strict";
import { PrismaPg } from "@prisma/adapter-pg";
import { checkOut, fromPrisma } from "./checkout.js";
import { PrismaClient } from "./generated/prisma/client.js";
import { sendMail, tasks } from "./tasks.js";

const prisma = new PrismaClient({ adapter: new PrismaPg({ connectionString: process.env.DATABASE_URL }) });
// @ts-expect-error The client is not a transaction.
fromPrisma(prisma);

const declined = prisma.$transaction(async (tx) => {
  await sendMail.enqueue({ to: "nobody", subject: "Declined" }, { transaction: fromPrisma(tx) });
  throw new Error("declined");
});
await assert.rejects(declined, /declined/);
await checkOut(prisma, "o'Zoë $1");
await prisma.$extends({}).$transaction(async (tx) => {
  const transaction = fromPrisma(tx);
  await tasks.enqueueMany(["ann", "bob"].map((to) => sendMail.job({ to, subject: "News" }, { transaction })));
});
await prisma.$disconnect();
`;

/** A job that ends only after the drain has begun, and a provider that stands for a database's client. */
const SLOW_PROVIDER = `
@Injectable()
class Slow {
  constructor(jobs: Jobs) {
    jobs.task("slow", async (_args, { stopping }) => {
      console.log("slow job began");
      await new Promise((resolve) => stopping.addEventListener("abort", resolve));
      await new Promise((resolve) => setTimeout(resolve, 1000));
      console.log("slow job ended");
    });
  }

  onApplicationShutdown(): void {
    console.log("database closed");
  }
}

@Module({ providers: [Slow, `;

describe("frameworks", { concurrency: 2 }, () => {
  test("Next.js enqueues across a reload, and tsx watch restarts the worker", async (t) => {
    const project = new Project(t, await Broker.start(t), ["tasks.ts", "worker.ts", "app/accounts/route.ts"]);
    // Without these two settings, Next.js asks a registry for advisories, and writes instructions for coding agents.
    const config = { agentRules: false, experimental: { agentUpgrade: false }, turbopack: { root: FRAMEWORKS } };
    save(project.root, "next.config.js", `export default ${JSON.stringify(config)};`);
    const port = reservePort(t);
    const next = project.start(`${shown("next dev")} --hostname 127.0.0.1 --port ${port}`);
    const worker = project.start(shown("tsx watch worker.ts"));
    const signUp = async (body: string) => {
      const response = await fetch(`http://127.0.0.1:${port}/accounts`, { method: "POST", body });
      assert.equal(response.status, 201, next.output + next.errors);
    };
    await next.prints("Ready");
    await signUp("ann@example.com");
    await worker.prints("Welcome to ann@example.com, attempt 1");

    // The subject changes in the code that Next.js runs, and the other word in the worker's.
    save(project.root, "tasks.ts", EXAMPLES.get("tasks.ts")!.replace("Welcome", "Hello").replace(", attempt", ", try"));
    await until("the new code in both processes", async () => {
      await signUp("bob@example.com");
      return worker.output.includes("Hello to bob@example.com, try 1");
    });
    assert.doesNotMatch(worker.output, /Force killing/);
    assert.equal(worker.errors, "");
  });

  test("NestJS runs jobs, and drains before nest start --watch restarts it", async (t) => {
    const broker = await Broker.start(t);
    const project = new Project(t, broker, ["src/jobs.ts", "src/main.ts"]);
    const compilerOptions = { ...COMPILER, experimentalDecorators: true, emitDecoratorMetadata: true, rootDir: "src", outDir: "dist" };
    save(project.root, "tsconfig.json", JSON.stringify({ compilerOptions }));
    const nest = project.start(`${shown("nest start --watch")} ${shown("--no-shell")}`, { PORT: String(reservePort(t)) });
    await nest.prints("wrote a report for ann");

    project.edit("src/main.ts", "@Module({ providers: [", SLOW_PROVIDER);
    await broker.client().queue("jobs").put("slow", "{}");
    await nest.prints("slow job began");
    appendFileSync(join(project.root, "src/main.ts"), 'console.log("restarted");');
    await nest.prints("restarted");
    assert.match(nest.output, /slow job ended.*database closed.*restarted/s);
    assert.equal(nest.errors, "");
  });

  test("a job is stored if its Prisma transaction commits", async (t) => {
    const url = await startPostgres(t);
    const database = new pg.Client(url);
    await database.connect();
    atEnd(t, () => database.end());
    await database.query(await hqueue("outbox", "sql"));
    await database.query(`CREATE TABLE "Cart" AS SELECT 'o''Zoë $1' AS account, 'open' AS state`);
    const broker = await Broker.start(t, "--outbox", url);
    const queue = await broker.client().ensureQueue("jobs", { partitions: 1 });

    const project = new Project(t, broker, ["tasks.ts", "checkout.ts"]);
    save(project.root, "schema.prisma", SCHEMA);
    save(project.root, "customer.ts", CUSTOMER);
    save(project.root, "tsconfig.json", JSON.stringify({ compilerOptions: COMPILER }));
    await project.start("prisma generate --no-hints").succeeds();
    await project.start("tsc; node customer.js", { DATABASE_URL: url }).succeeds();

    await until("the relay", async () => (await all(queue.scan())).length >= 3);
    const stored = (await all(queue.scan())).map((message) => message.json());
    assert.deepEqual(stored, [
      { to: "o'Zoë $1", subject: "Your order" },
      { to: "ann", subject: "News" },
      { to: "bob", subject: "News" },
    ]);
    assert.deepEqual((await database.query('SELECT state FROM "Cart"')).rows, [{ state: "paid" }]);
  });

  test("the commands for a first job and its tests", async (t) => {
    const examples = ["tasks.ts", "sign-up.ts", "worker.ts", "tasks.test.ts", "broker.test.ts"];
    const project = new Project(t, await Broker.start(t), examples);
    const script = /^```sh\n(npx tsx .*?)^```$/ms.exec(MANUAL)?.[1] ?? assert.fail("the manual lacks the commands");
    await project.start(script).prints("Welcome to ann@example.com, attempt 1");
    assert.match(await project.start(shown("npx tsx --test *.test.ts"), { HQUEUE_BIN: BROKER }).succeeds(), /pass 3/);
  });
});
