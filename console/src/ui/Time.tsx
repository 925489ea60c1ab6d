import { localTime, NONE } from "../lib/format";

/** Local time, with UTC as the tooltip. */
export function Time({ at }: { at: string | number }) {
  const date = new Date(at);
  if (Number.isNaN(date.getTime())) return <>{NONE}</>;
  const text = localTime(date);
  return (
    <time dateTime={date.toISOString()} title={date.toISOString()}>
      {text.slice(0, -4)}
      <span class="muted">{text.slice(-4)}</span>
    </time>
  );
}
