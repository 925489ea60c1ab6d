import type { VNode } from "preact";
import { age, localTime, NONE } from "../lib/format";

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

/** How long ago or how soon, with the local time as the tooltip. */
export function RelativeTime({ at }: { at: string }): VNode {
  const date = new Date(at);
  const seconds = Math.round((date.getTime() - Date.now()) / 1000);
  const distance = age(Math.abs(seconds));
  return (
    <time dateTime={at} title={localTime(date)}>
      {seconds === 0 ? "now" : seconds > 0 ? `in ${distance}` : `${distance} ago`}
    </time>
  );
}
