// The calls of the `tasks` command that inspect and control jobs.

import type { JobState, Tasks } from "hqueue-sdk";
import { pairs, say, statusText } from "./events";

export function managingCalls(tasks: Tasks): Record<string, (...words: string[]) => Promise<string | void>> {
  return {
    status: async (jobId) => statusText(await tasks.status(jobId)),
    wait: async (jobId, ms) => statusText(await tasks.wait(jobId, { timeoutMs: Number(ms) })),
    async counts(task) {
      const { scheduled = "-", queued, running, retrying, dead, isPaused } = await tasks.counts({ task: task || undefined });
      return [scheduled, queued, running, retrying, dead, isPaused].join(" ");
    },
    async jobs(state, ...words) {
      let count = 0;
      for await (const job of tasks.jobs(state as Exclude<JobState, "unknown">, Object.fromEntries(pairs(words)))) {
        say("job", job.jobId, job.task, job.key, job.status.state);
        count += 1;
      }
      return String(count);
    },
    "retry-job": async (jobId) => String(await tasks.retryJob(jobId)),
    pause: (task) => tasks.pause({ task }),
    unpause: (task) => tasks.unpause({ task }),
  };
}
