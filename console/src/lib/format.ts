export const NONE = "–";

const whole = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 });
const pad = (value: number, digits = 2) => String(value).padStart(digits, "0");

export const count = (value: number) => whole.format(value);
export const compact = (value: number) => short.format(value);
export const plural = (value: number, noun: string) => `${count(value)} ${noun}${value === 1 ? "" : "s"}`;
export const rate = (value?: number | null) => (value == null ? NONE : `${value < 10 ? +value.toFixed(1) : count(value)}/s`);
export const sum = <T>(items: T[], value: (item: T) => number) => items.reduce((total, item) => total + value(item), 0);

export function bytes(value: number): string {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, value)) / 10));
  return `${+(value / 1024 ** power).toFixed(1)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

/** An approximate duration, in at most two units. */
export function age(seconds: number): string {
  if (seconds < 1) return `${+(seconds * 1000).toPrecision(2)}ms`;
  const s = Math.floor(seconds);
  if (s < 60) return `${+seconds.toFixed(s < 10 ? 1 : 0)}s`;
  if (s < 3600) return `${Math.floor(s / 60)}m ${s % 60}s`;
  if (s < 86_400) return `${Math.floor(s / 3600)}h ${Math.floor(s / 60) % 60}m`;
  return `${Math.floor(s / 86_400)}d ${Math.floor(s / 3600) % 24}h`;
}

export const clock = (date: Date) => `${pad(date.getHours())}:${pad(date.getMinutes())}:${pad(date.getSeconds())}`;
export const localTime = (date: Date) =>
  `${date.getFullYear()}-${pad(date.getMonth() + 1)}-${pad(date.getDate())} ${clock(date)}.${pad(date.getMilliseconds(), 3)}`;

/** A message id starts with the message's time in milliseconds. */
export const timeOfId = (id: string) => parseInt(id, 10);

/** About two lines of a table's widest column. */
export const ERROR_CHARS = 160;

/** Leaves out the middle of a long error, because its cause often comes last. */
export function bothEnds(error: string, maxChars: number): string {
  const chars = [...error.replace(/\s+/g, " ")];
  if (chars.length <= maxChars) return error;
  return `${chars.slice(0, maxChars / 2).join("")}…${chars.slice(-maxChars / 2).join("")}`;
}
