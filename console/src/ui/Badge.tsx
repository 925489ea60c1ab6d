export type Tone = "good" | "warn" | "bad" | "neutral";

const STATES: [Tone, string[]][] = [
  ["good", ["active", "online", "enabled", "healthy", "delivered", "redriven", "succeeded"]],
  ["warn", ["retrying", "paused", "held", "deferred", "busy", "cut_off", "disabled", "expired", "dropped"]],
  ["bad", ["failing", "failed", "rejected", "blocked", "broken", "offline", "dead", "dead_lettered", "damaged"]],
];
const LABELS: Record<string, string> = {
  passed_over: "skipped",
  letter_gone: "dead letter removed",
  below_checkpoint: "finished",
  dead_lettered: "dead-lettered",
  rate: "rate limit",
  never: "not found",
};

export const toneOf = (state: string): Tone => STATES.find(([, states]) => states.includes(state))?.[0] ?? "neutral";

export const Badge = ({ state, tone = toneOf(state) }: { state: string; tone?: Tone }) => (
  <span class={`badge ${tone}`}>{LABELS[state] ?? state.replaceAll("_", " ")}</span>
);
