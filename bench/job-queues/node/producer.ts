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
  /** Asks for bulk calls of this many jobs. */
  batch?: number;
  /** The task of those calls, if it is not the usual one. */
  task?: string;
}

export function versionOf(name: string): string {
  const manifest = readFileSync(new URL(`node_modules/${name}/package.json`, import.meta.url), "utf8");
  return (JSON.parse(manifest) as { version: string }).version;
}

export async function serveLoads(version: string, enqueue: Enqueue, enqueueMany?: EnqueueMany): Promise<void> {
  console.log(JSON.stringify({ version: `${version} on Node.js ${process.versions.node}` }));
  for await (const line of createInterface({ input: process.stdin })) {
    const load = JSON.parse(line) as Load;
    const reply = load.batch && enqueueMany ? fill(load, load.batch, enqueueMany) : run(load, enqueue);
    console.log(JSON.stringify(await reply));
  }
}

async function fill(load: Load, batch: number, enqueueMany: EnqueueMany): Promise<object> {
  const jobs = Array.from({ length: load.jobs }, (_, index) => ({ number: load.first + index, work_ms: load.work_ms }));

  async function callInTurn(): Promise<void> {
    while (jobs.length > 0) {
      await enqueueMany(jobs.splice(0, batch), load.task);
    }
  }

  await Promise.all(Array.from({ length: load.callers }, callInTurn));
  return {};
}

async function run(load: Load, enqueue: Enqueue): Promise<object> {
  const calledUs = new Array<number>(load.jobs).fill(0);
  const beganUs = nowUs();
  let next = 0;

  async function callInTurn(): Promise<void> {
    while (next < load.jobs) {
      const index = next;
      next += 1;
      const earlyUs = beganUs + index * load.interval_us - nowUs();
      if (earlyUs > 0) {
        await sleep(earlyUs / 1000);
      }
      calledUs[index] = nowUs();
      await enqueue({ number: load.first + index, work_ms: load.work_ms });
    }
  }

  await Promise.all(Array.from({ length: load.callers }, callInTurn));
  return { called_us: calledUs, acknowledged_us: nowUs() };
}
