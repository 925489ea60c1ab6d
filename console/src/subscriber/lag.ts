import type { Subscription } from "../api/types";
import { age, count, sum } from "../lib/format";

/** An inexact lag can be too high (topic filters) or too low (offline partitions). */
export const lagText = ({ lag_messages, lag_exact }: Subscription) => (lag_exact === false ? "~" : "") + count(lag_messages);

/** Adds up the lags of queues or lists, and marks a sum that leaves out some partitions. */
export function totalLagText(parts: { lag_messages: number; lag_partial?: boolean | null }[]): string {
  const mark = parts.some((part) => part.lag_partial) ? "~" : "";
  return mark + count(sum(parts, (part) => part.lag_messages));
}

export function oldestText(lagging: { lag_seconds: number }[]): string | undefined {
  const seconds = lagging.reduce((oldest, { lag_seconds }) => Math.max(oldest, lag_seconds), 0);
  return seconds >= 1 ? `oldest ${age(seconds)}` : undefined;
}
