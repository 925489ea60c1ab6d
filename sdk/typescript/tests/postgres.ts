// A PostgreSQL server that ends with its test.

import { chmodSync, readdirSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { atEnd, directory, reservePort, run } from "./support";

const VERSIONS = "/usr/lib/postgresql";

/** Returns the server's URL. */
export async function startPostgres(t: TestContext): Promise<string> {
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
  const port = reservePort(t);
  await runTool("pg_ctl", "--log=log", `--options=-h 127.0.0.1 -p ${port} -k ''`, "start");
  atEnd(t, () => runTool("pg_ctl", "--mode=immediate", "stop"));
  return `postgres://shop@127.0.0.1:${port}/postgres`;
}
