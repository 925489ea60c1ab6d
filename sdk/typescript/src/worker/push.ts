// What the state machine knows about pushes, and what it sends.

import type { Outcome } from "./history";

export const FAILED = 1;
export const BUSY = 2;
export const REJECTED = 3;

export interface Push {
  readonly id: number;
  readonly partition: number;
  readonly attempt: number;
  /** It is set if the broker wants the results to be remembered. */
  readonly epoch?: bigint | undefined;
  readonly ordering: string;
  readonly ids: readonly string[];
  /** The two parts of each id, because parsing the ids again would slow down very quick jobs. */
  readonly timestamps: readonly number[];
  readonly sequences: readonly number[];
  /** The key of each message. It is filled only under the ordering `key`. */
  readonly keys: readonly string[];
  /** The TPush, which the application's thread decodes. */
  readonly encoded: Uint8Array;
}

export interface BrokerFrame {
  readonly pushes: readonly Push[];
  readonly cancelled: readonly number[];
  readonly moved: readonly number[];
}

/** What happened to the first message that was not consumed. */
export interface Failure {
  readonly kind: typeof FAILED | typeof BUSY | typeof REJECTED;
  readonly reason: string;
  readonly retryAfterMs?: number | undefined;
  readonly trace?: string | undefined;
}

export interface Result {
  readonly id: number;
  readonly consumed: number;
  readonly kept?: number;
  readonly failure?: Failure;
}

export interface NamedJob {
  readonly id: number;
  readonly partition: number;
  readonly ids: readonly string[];
  readonly runningMs: number;
  readonly attempt: number;
  /** That of its original push. */
  readonly epoch: bigint | undefined;
  readonly hasEnded: boolean;
}

/** The jobs that an attach reports. */
export interface Registered {
  readonly running: readonly NamedJob[];
  readonly finished: readonly Outcome[];
}

export interface ConsumerFrame {
  /** Each list needs a frame of its own. */
  readonly finished: (readonly Outcome[])[];
  readonly results: Result[];
  readonly running: NamedJob[];
  slots?: number;
  detach?: boolean;
}

/** Only a message that is pushed first can have failed before. */
export function attemptAt(pushAttempt: number, index: number): number {
  return index === 0 ? pushAttempt : 1;
}
