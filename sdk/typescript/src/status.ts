// What a broker reports about a message, a subscriber or a schedule.

import * as F from "./fields";
import { decodeId } from "./id";
import type { JobState } from "./job-status";
import { dateOf } from "./put";
import type { Struct } from "./wire/reader";

/** The delivery status of a message for one subscriber. */
export interface Standing {
  readonly subscriber: string;
  /** Such as `waiting`, `in_flight`, `delivered`, `filtered` or `dead_lettered`. Brokers may add values. */
  readonly state: string;
  /** A summary for people. */
  readonly text: string;
  /** Why it waits, such as `paused`, `no_endpoint` or `retrying`. Brokers may add values. */
  readonly reason: string | undefined;
  /** The worker that ran it last, is running it, or is awaited. */
  readonly endpoint: string | undefined;
  /** Includes an attempt that is running. */
  readonly attempts: number | undefined;
  readonly lastError: string | undefined;
  /** The longest expected wait until the next attempt. */
  readonly waitMs: number | undefined;
  /** The `state` of its `JobStatus`. */
  readonly outcome?: JobState | undefined;
  /** The `reason` of that status. */
  readonly outcomeReason?: string | undefined;
}

/** The result of `Queue.explain`. */
export interface Explanation {
  /** Such as `stored` or `expired`. For a handle also `delayed`, or `cancelled` if it was cancelled or replaced. Brokers may add values. */
  readonly state: string;
  /** A summary for people. */
  readonly text: string;
  readonly partition: number;
  /** A delayed put has no id until it is due. */
  readonly id: string | undefined;
  /** When a put in the state `delayed` is due. */
  readonly deliverAt: Date | undefined;
  /** Sorted by name. */
  readonly subscribers: readonly Standing[];
  /** The `state` that `Client.jobStatus` reports without a subscriber. */
  readonly outcome?: JobState | undefined;
  /** The `reason` of that status. */
  readonly outcomeReason?: string | undefined;
}

/** The backlog of a subscriber. */
export interface Lag {
  /** The messages that the subscriber has not consumed yet. */
  readonly messages: number;
  /** The age of the oldest of them. */
  readonly ageMs: number;
  /** If false, `messages` is an upper bound, or leaves out partitions that are offline. */
  readonly exact: boolean;
}

/** A stored schedule. `Queue.cancel` takes it. */
export interface Schedule {
  readonly name: string;
  readonly key: string | undefined;
  readonly topic: string;
  readonly cron: string | undefined;
  readonly timeZone: string | undefined;
  readonly everyMs: number | undefined;
  /** The next occurrence. */
  readonly deliverAt: Date;
}

export function decodeExplanation(explanation: Struct): Explanation {
  return {
    state: explanation.text(F.EXPLANATION_STATE) ?? "",
    text: explanation.text(F.EXPLANATION_TEXT) ?? "",
    partition: explanation.number(F.EXPLANATION_PARTITION) ?? 0,
    id: decodeId(explanation.struct(F.EXPLANATION_ID)),
    deliverAt: dateOf(explanation.number(F.EXPLANATION_DELIVER_AT_MS)),
    subscribers: explanation.structs(F.EXPLANATION_SUBSCRIPTIONS).map((standing) => ({
      subscriber: standing.text(F.MESSAGE_STANDING_SUBSCRIBER) ?? "",
      state: standing.text(F.MESSAGE_STANDING_STATE) ?? "",
      text: standing.text(F.MESSAGE_STANDING_TEXT) ?? "",
      reason: standing.text(F.MESSAGE_STANDING_REASON),
      endpoint: standing.text(F.MESSAGE_STANDING_ENDPOINT),
      attempts: standing.number(F.MESSAGE_STANDING_ATTEMPTS),
      lastError: standing.text(F.MESSAGE_STANDING_LAST_ERROR),
      waitMs: standing.number(F.MESSAGE_STANDING_WAIT_MS),
      outcome: standing.text(F.MESSAGE_STANDING_OUTCOME) as JobState | undefined,
      outcomeReason: standing.text(F.MESSAGE_STANDING_OUTCOME_REASON),
    })),
    outcome: explanation.text(F.EXPLANATION_OUTCOME) as JobState | undefined,
    outcomeReason: explanation.text(F.EXPLANATION_OUTCOME_REASON),
  };
}

export function decodeLag(status: Struct): Lag {
  return {
    messages: status.number(F.SUBSCRIPTION_STATUS_LAG_MESSAGES) ?? 0,
    ageMs: Math.round(1000 * (status.number(F.SUBSCRIPTION_STATUS_LAG_SECONDS) ?? 0)),
    exact: status.bool(F.SUBSCRIPTION_STATUS_LAG_EXACT),
  };
}

export function decodeSchedule(put: Struct): Schedule {
  return {
    name: put.text(F.DELAYED_PUT_NAME) ?? "",
    key: put.text(F.DELAYED_PUT_KEY) || undefined,
    topic: put.text(F.DELAYED_PUT_TOPIC) ?? "",
    cron: put.text(F.DELAYED_PUT_CRON),
    timeZone: put.text(F.DELAYED_PUT_TIME_ZONE),
    everyMs: put.number(F.DELAYED_PUT_EVERY_MS),
    deliverAt: new Date(put.number(F.DELAYED_PUT_DELIVER_AT_MS) ?? 0),
  };
}
