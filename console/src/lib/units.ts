// Form values. Durations and sizes are formatted exactly here, and parsed by the broker.

type Units = Record<string, number>;

const MILLISECONDS: Units = { d: 86_400_000, h: 3_600_000, m: 60_000, s: 1000, ms: 1 };
const BYTES: Units = { TiB: 2 ** 40, TB: 1e12, GiB: 2 ** 30, GB: 1e9, MiB: 2 ** 20, MB: 1e6, KiB: 1024, KB: 1000, B: 1 };

function format(value: number, units: Units): string {
  const unit = Object.entries(units).find(([, factor]) => value > 0 && value % factor === 0);
  return unit ? `${value / unit[1]}${unit[0]}` : String(value);
}

export const formatDuration = (ms: number) => format(ms, MILLISECONDS);
export const formatSize = (bytes: number) => format(bytes, BYTES);

/** An empty field means all partitions. */
export function parsePartitions(text: string): number[] | undefined {
  if (!text) return undefined;
  if (/^\d{1,5}([, ]+\d{1,5})*$/.test(text)) return text.split(/[, ]+/).map(Number);
  throw new Error(`Invalid partitions "${text}": expected numbers, such as 0, 3.`);
}

/** The console shows local times, so it gives a time without a zone the browser's offset. The broker validates the result. */
export function withLocalZone(position: string): string {
  const [, day, minute = "00:00", second = ":00"] =
    /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(:\d\d(?:\.\d+)?)?)?$/.exec(position) ?? [];
  const time = `${day}T${minute}${second}`;
  const offset = new Date(time).getTimezoneOffset();
  if (!day || Number.isNaN(offset)) return position;
  return `${time}${offset > 0 ? "-" : "+"}${new Date(Math.abs(offset) * 60_000).toISOString().slice(11, 16)}`;
}
