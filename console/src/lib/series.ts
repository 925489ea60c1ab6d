// The broker keeps an hour of samples. More recent rates are computed here, from the counters of successive polls.
import type { History } from "../api/types";

const HISTORY_MS = 5 * 60_000;

/** Polls closer together than this, as after an action, would give noisy rates. */
export const MIN_SAMPLE_MS = 1000;

/** A null value is a gap in the chart. */
export type Sample<K extends string> = { time: number } & Record<K, number | null>;

/** Null if the counter was reset by a restart. */
export const perSecond = (before: number | undefined, now: number, elapsedMs: number) =>
  before === undefined || now < before || elapsedMs <= 0 ? null : ((now - before) * 1000) / elapsedMs;

export const append = <S extends { time: number }>(samples: S[], sample: S) => [
  ...samples.filter(({ time }) => time > sample.time - HISTORY_MS && time < sample.time),
  sample,
];

/** A tab does not measure everything that the broker does. */
type ChartSample = Sample<"delivered" | "lag"> & Partial<Sample<"published" | "failed">>;

/** The broker's samples, followed by the later ones of this tab. The line breaks where the broker has none. */
export function withHistory(history: History | undefined, live: ChartSample[]): ChartSample[] {
  const stored = (history?.samples ?? []).flatMap(
    ({ time_ms: time, published, delivered, failed, lag_messages: lag }, i, all) => {
      const next = (all[i - 1]?.time_ms ?? time) + (history?.interval_ms ?? 0);
      const gap = next < time ? [{ time: next, published: null, delivered: null, failed: null, lag: null }] : [];
      return [...gap, { time, published, delivered, failed, lag }];
    },
  );
  const recent = live.filter(({ time }) => time > (stored.at(-1)?.time ?? 0));
  // A tab's first sample has no rate yet.
  const known = recent.filter(({ delivered }, i) => i > 0 || delivered !== null || !stored.length);
  return [...stored, ...known];
}
