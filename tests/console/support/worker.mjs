import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

const pathOf = (script) => fileURLToPath(new URL(script, import.meta.url));

/** Runs a worker until the test ends. Each script says what `proceed`, a line on its standard input, does, and answers it. */
export async function startWorker(t, broker, script = "worker.py") {
  const worker = spawn(process.env.HQUEUE_PYTHON, [pathOf(script)], { env: broker.environment });
  let errors = "";
  worker.stderr.on("data", (chunk) => (errors += chunk));
  worker.on("close", (code) => code && t.diagnostic(`the worker failed: ${errors}`));
  t.after(() => worker.kill("SIGKILL"));
  await once(worker, "spawn");
  const proceed = () => {
    worker.stdin.write("\n");
    return once(worker.stdout, "data");
  };
  return { proceed };
}

/** Returns the JSON that the script prints. */
export async function runScript(broker, script) {
  const { stdout } = await promisify(execFile)(process.env.HQUEUE_PYTHON, [pathOf(script)], { env: broker.environment });
  return JSON.parse(stdout);
}
