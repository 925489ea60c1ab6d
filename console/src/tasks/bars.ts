import type { TaskHistory } from "../api/types";

/** Three pixels each in a table cell. */
export const BARS = 30;

/** Numbers of attempts, estimated from their rates. */
export interface Bar {
  finished: number;
  failed: number;
}

/** Sums each task's samples into bars. All tasks share the time axis, so that their charts can be compared. */
export function toBars(
  { interval_ms, tasks }: TaskHistory,
  now: number,
): { seconds: number; byTask: Map<string | undefined, Bar[]> } {
  const start = Math.min(now, ...tasks.map(({ samples }) => samples[0]?.time_ms ?? now));
  const width = interval_ms * (Math.floor((now - start) / interval_ms / BARS) + 1);
  const byTask = new Map<string | undefined, Bar[]>();
  for (const { topic, samples } of tasks) {
    const bars = Array.from({ length: BARS }, () => ({ finished: 0, failed: 0 }));
    for (const { time_ms, finished, failed } of samples) {
      const bar = bars[BARS - 1 - Math.floor(Math.max(0, now - time_ms) / width)];
      if (!bar) continue;
      bar.finished += (finished * interval_ms) / 1000;
      bar.failed += (failed * interval_ms) / 1000;
    }
    byTask.set(topic ?? undefined, bars);
  }
  return { seconds: (BARS * width) / 1000, byTask };
}
