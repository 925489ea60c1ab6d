import type { VNode } from "preact";
import { count, NONE, sum } from "../lib/format";
import { COLORS } from "../ui/Chart";
import { BARS, type Bar } from "./bars";

const HEIGHT = 20;

/** Two paths, because a canvas for each of a page's tasks would be slow. Failures are drawn over the bottom of the totals. */
export function TaskChart({ bars }: { bars?: Bar[] }): VNode {
  if (!bars) return <>{NONE}</>;
  const total = ({ finished, failed }: Bar): number => finished + failed;
  const max = Math.max(1, ...bars.map(total));
  const path = (value: (bar: Bar) => number): string =>
    bars.map((bar, i) => (value(bar) ? `M${i + 0.5} ${HEIGHT}v-${Math.ceil((HEIGHT * value(bar)) / max)}` : "")).join("");
  const failedShare = sum(bars, (bar) => bar.failed) / (sum(bars, total) || 1);
  const label = `${count(100 * failedShare)}% of the attempts failed`;
  return (
    <svg class="bars" viewBox={`0 0 ${BARS} ${HEIGHT}`} preserveAspectRatio="none" role="img" aria-label={label}>
      <path d={path((bar) => bar.finished && total(bar))} stroke={COLORS.green} />
      <path d={path((bar) => bar.failed)} stroke={COLORS.red} />
    </svg>
  );
}
