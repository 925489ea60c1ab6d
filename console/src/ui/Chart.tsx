import { useLayoutEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import { clock, compact, NONE } from "../lib/format";
import { Card } from "./layout";

// A canvas cannot use CSS variables, so these work on both themes.
export const COLORS = { blue: "#6674f4", green: "#14a889", amber: "#dd8a12", red: "#e5484d" };
export const FAILED_LINE = { field: "failed", label: "Failed", color: COLORS.red } as const;
const LABEL_COLOR = "#7d8597";
const GRID_COLOR = "#7d859726";
const HEIGHT = 160;
const MIN_SPAN_SECONDS = 30;

interface Props<K extends string> {
  title: string;
  /** A line ends at the last sample that has its field. */
  samples: ({ time: number } & Partial<Record<NoInfer<K>, number | null>>)[];
  lines: { field: K; label: string; color: string }[];
  format: (value: number) => string;
}

function options(colors: string[], width: number, onHover: (index: number | null) => void): uPlot.Options {
  const axis = { stroke: LABEL_COLOR, font: "11px Inter, system-ui, sans-serif", ticks: { show: false } };
  return {
    width,
    height: HEIGHT,
    padding: [12, 26, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false } },
    hooks: { setCursor: [(plot) => onHover(plot.cursor.idx ?? null)] },
    scales: {
      x: {
        range: ({ data: [times] }) => {
          const end = times[times.length - 1] ?? Date.now() / 1000;
          return [Math.min(times[0] ?? end, end - MIN_SPAN_SECONDS), end];
        },
      },
      y: { range: (_plot, _min, max) => [0, Math.max(4, max * 1.15)] },
    },
    axes: [
      {
        ...axis,
        size: 30,
        gap: 9,
        space: 80,
        grid: { show: false },
        values: (_, ticks) => ticks.map((s) => clock(new Date(s * 1000))),
      },
      { ...axis, size: 52, space: 28, grid: { stroke: GRID_COLOR, width: 1 }, values: (_, ticks) => ticks.map(compact) },
    ],
    series: [{}, ...colors.map((color) => ({ stroke: color, fill: `${color}18`, width: 2, points: { show: false } }))],
  };
}

/** The legend shows the latest sample, or the one under the pointer. */
export function Chart<K extends string>({ title, samples, lines, format }: Props<K>) {
  const container = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(undefined);
  const [hovered, setHovered] = useState<number | null>(null);
  useLayoutEffect(() => {
    const element = container.current;
    if (!element) return;
    const chart = new uPlot(
      options(
        lines.map(({ color }) => color),
        element.clientWidth,
        setHovered,
      ),
      [[], ...lines.map(() => [])],
      element,
    );
    const observer = new ResizeObserver(() => chart.setSize({ width: element.clientWidth, height: HEIGHT }));
    observer.observe(element);
    plot.current = chart;
    return () => {
      observer.disconnect();
      chart.destroy();
    };
  }, []);
  useLayoutEffect(() => {
    plot.current?.setData([
      samples.map(({ time }) => time / 1000),
      ...lines.map(({ field }) => samples.map((sample) => sample[field])),
    ]);
  }, [samples]);

  const at = hovered === null ? undefined : samples[hovered]?.time;
  const legend = lines.map(({ field, label, color }) => {
    const sample = hovered === null ? samples.findLast((each) => each[field] !== undefined) : samples[hovered];
    const value = sample?.[field];
    return (
      <span class="legend" key={field}>
        <i style={{ background: color }} />
        {label} <b>{value == null ? NONE : format(value)}</b>
      </span>
    );
  });
  return (
    <Card title={title} actions={[at && <span class="legend wide">{clock(new Date(at))}</span>, legend]}>
      <div class="chart" ref={container} role="img" aria-label={`${title} over time`} />
    </Card>
  );
}

export function Sparkline({ values, color }: { values: (number | null)[]; color: string }) {
  const recent = values.slice(-30).filter((value) => value !== null);
  const max = Math.max(1, ...recent);
  const points = recent.map((value, i) => `${(60 * i) / Math.max(1, recent.length - 1)},${17 - (16 * value) / max}`);
  return (
    <svg class="sparkline wide" viewBox="0 0 60 18" aria-hidden="true">
      <polyline points={points.join(" ")} stroke={recent.some(Boolean) ? color : GRID_COLOR} />
    </svg>
  );
}
