import type { Overview, QueueOverview, Subscription } from "../api/types";
import { age, plural } from "../lib/format";
import { queuePath, subscriberPath } from "../lib/paths";
import { diagnose, lagText } from "../subscriber/diagnosis";
import { toneOf } from "../ui/Badge";

/** A subscriber that works, but is this far behind, is a problem too. */
const LAGGING_SECONDS = 60;
/** A pull consumer is always `waiting`, and is briefly behind between fetches. */
const WAITING_SECONDS = 10;

export interface Problem {
  state: string;
  subject: string;
  path?: string;
  text: string;
  lag?: string;
}

const severity = ({ state }: Problem) =>
  toneOf(state) === "bad" ? 3 : state === "retrying" ? 2 : state === "dead letters" ? 0 : 1;
const needsAttention = ({ state, lag_seconds, warnings }: Subscription) =>
  state !== "waiting" || lag_seconds >= WAITING_SECONDS || !!warnings?.length;
const worstFirst = (problems: Problem[]) => problems.sort((a, b) => severity(b) - severity(a));

function queueProblems(queue: QueueOverview): Problem[] {
  const { name, offline, unhealthy, lag_seconds } = queue;
  const problems: Problem[] = unhealthy.filter(needsAttention).map((subscriber) => ({
    state: subscriber.state === "active" ? "warning" : subscriber.state,
    subject: `${name} / ${subscriber.name}`,
    path: subscriberPath(name, subscriber.name),
    text: diagnose(subscriber),
    lag: subscriber.lag_messages ? `${lagText(subscriber)} behind · ${age(subscriber.lag_seconds)}` : undefined,
  }));
  if (offline) {
    const text = `${offline} of ${plural(queue.partitions, "partition")} offline.`;
    problems.unshift({ state: "offline", subject: name, path: `${queuePath(name)}/partitions`, text });
  }
  if (lag_seconds >= LAGGING_SECONDS && unhealthy.every((subscriber) => subscriber.lag_seconds < lag_seconds)) {
    problems.push({
      state: "lagging",
      subject: name,
      path: queuePath(name),
      text: `The slowest subscriber is ${age(lag_seconds)} behind.`,
    });
  }
  for (const [subscriber, letters] of Object.entries(queue.dead_letters)) {
    const path = `${subscriberPath(name, subscriber)}/dead-letters`;
    problems.push({
      state: "dead letters",
      subject: `${name} / ${subscriber}`,
      path,
      text: `${plural(letters, "message")} could not be delivered.`,
    });
  }
  return worstFirst(problems);
}

export const healthOf = (queue: QueueOverview) =>
  queue.state === "enabled" ? (queueProblems(queue)[0]?.state ?? "healthy") : queue.state;

export function findProblems({ brokers, warnings, queues }: Overview): Problem[] {
  const offline = brokers.filter(({ state }) => state !== "online");
  return worstFirst([
    ...offline.map(({ name, address, state }) => ({
      state,
      subject: address || name,
      path: "/brokers",
      text: "The broker is down or unreachable.",
    })),
    ...warnings.map((text) => ({ state: "warning", subject: "Cluster", text })),
    ...queues.flatMap(queueProblems),
  ]);
}
