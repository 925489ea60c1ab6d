// The broker reports counters. Rates and their history are computed here, from successive polls.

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
