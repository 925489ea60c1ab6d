// Enqueues the loads that the driver asks for.

import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { type Job, nowUs } from "./job.ts";

/** Resolves when the server has acknowledged the job. */
type Enqueue = (job: Job) => Promise<unknown>;
type EnqueueMany = (jobs: Job[], task?: string) => Promise<unknown>;

interface Load {
  first: number;
  jobs: number;
  callers: number;
  interval_us: number;
  work_ms: number;
  /** The jobs in each bulk call. With 0, they are enqueued singly. */
  batch: number;
  /** The task of those calls, if it is not the usual one. */
  task?: string;
}

export function versionOf(name: string): string {
  const manifest = readFileSync(new URL(`node_modules/${name}/package.json`, import.meta.url), "utf8");
  return (JSON.parse(manifest) as { version: string }).version;
}

export async function serveLoads(version: string, enqueue: Enqueue, enqueueMany: EnqueueMany): Promise<void> {
  console.log(JSON.stringify({ version: `${version} on Node.js ${process.versions.node}` }));
  for await (const line of createInterface({ input: process.stdin })) {
    const load = JSON.parse(line) as Load;
    console.log(JSON.stringify(await run(load, enqueue, enqueueMany)));
  }
}

function batchOf(load: Load, call: number): Job[] {
  const done = call * load.batch;
  const length = Math.min(load.batch, load.jobs - done);
  return Array.from({ length }, (_, index) => ({ number: load.first + done + index, work_ms: load.work_ms }));
}

async function run(load: Load, enqueue: Enqueue, enqueueMany: EnqueueMany): Promise<object> {
  const calls = Math.ceil(load.jobs / (load.batch || 1));
  const calledUs = new Array<number>(calls).fill(0);
  const beganUs = nowUs();
  let next = 0;

  async function callInTurn(): Promise<void> {
    while (next < calls) {
      const index = next;
      next += 1;
      const earlyUs = beganUs + index * load.interval_us - nowUs();
      if (earlyUs > 0) {
        await sleep(earlyUs / 1000);
      }
      calledUs[index] = nowUs();
      if (load.batch > 0) {
        await enqueueMany(batchOf(load, index), load.task);
      } else {
        await enqueue({ number: load.first + index, work_ms: load.work_ms });
      }
    }
  }

  await Promise.all(Array.from({ length: load.callers }, callInTurn));
  return { called_us: calledUs, acknowledged_us: nowUs() };
}
