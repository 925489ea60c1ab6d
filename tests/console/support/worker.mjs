import { spawn } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";

/** Runs worker.py until the test ends. */
export async function startWorker(t, broker) {
  const worker = spawn(process.env.HQUEUE_PYTHON, [fileURLToPath(new URL("worker.py", import.meta.url))], {
    env: { ...process.env, HQUEUE_CONNECT: broker.address },
  });
  let errors = "";
  worker.stderr.on("data", (chunk) => (errors += chunk));
  worker.on("close", (code) => code && t.diagnostic(`the worker failed: ${errors}`));
  t.after(() => worker.kill("SIGKILL"));
  await once(worker, "spawn");
  return { finishLongJobs: () => worker.stdin.write("\n") };
}
