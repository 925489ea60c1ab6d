import type { Subscription } from "../api/types";
import { age, count, plural } from "../lib/format";

/** What each state other than `active` means for an operator. */
export const ADVICE: Record<string, string> = {
  waiting: "No endpoint is registered. Messages wait until a consumer connects or fetches them.",
  paused: "Delivery is paused. Messages wait until you unpause it.",
  held: "The broker was started with --hold-delivery. Nothing is pushed until it is restarted without that flag.",
  retrying: "Calls are failing, and the broker is retrying with backoff.",
  failing: "The consumer fails on every message. The broker keeps retrying and has stopped dead-lettering.",
  blocked: "A message has used all its attempts and blocks its partition. Fix the consumer and resume, or skip the message.",
  broken: "Delivery has stopped and needs an operator.",
};

export const isFailing = ({ state }: Subscription) => ["retrying", "failing", "blocked", "broken"].includes(state);

/** Why a subscriber needs attention, in one line. Empty if it does not. */
export function diagnose(subscriber: Subscription): string {
  const { state, last_error, warnings, blocked_keys } = subscriber;
  if (isFailing(subscriber) && last_error) return last_error;
  // A webhook pauses its subscriber by responding with 410.
  if (state === "paused" && last_error) return `Delivery is paused. Last error: ${last_error}`;
  return warnings?.[0] ?? ADVICE[state] ?? (blocked_keys?.length ? `${plural(blocked_keys.length, "key")} blocked.` : "");
}

/** An inexact lag can be too high (topic filters) or too low (offline partitions). */
export const lagText = ({ lag_messages, lag_exact }: Subscription) => (lag_exact === false ? "~" : "") + count(lag_messages);

export function oldestText(lagging: { lag_seconds: number }[]): string | undefined {
  const seconds = lagging.reduce((oldest, { lag_seconds }) => Math.max(oldest, lag_seconds), 0);
  return seconds >= 1 ? `oldest ${age(seconds)}` : undefined;
}
