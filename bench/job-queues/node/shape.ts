// What `bench/run shapes` tells its programs.

import type { Job } from "./job.ts";

// No delayed job becomes due during a run.
export const DELAY_MS = 86_400_000;

export const shape = process.env["JOBS_SHAPE"];
export const workers = Number(process.env["JOBS_WORKERS"]);

// The first task is the one that the Go and Rust workers have.
export const taskNames = Array.from({ length: Number(process.env["JOBS_TASKS"]) }, (_, index) => (index > 0 ? `job-${index}` : "job"));

/** Consecutive jobs belong to different tasks. */
export function taskOf<Task>(job: Job, tasks: Task[]): Task {
  return tasks[job.number % tasks.length] as Task;
}
