import { useMemo, useRef } from "preact/hooks";
import type { SubscriberDetails } from "../api/types";
import { append, MIN_SAMPLE_MS, perSecond, type Sample } from "../lib/series";

export type DeliverySample = Sample<"delivered" | "failed" | "lag">;

/** Adds a sample each time a poll brings a new `subscriber`. */
export function useDeliveryHistory(subscriber: SubscriberDetails): DeliverySample[] {
  const history = useRef<{ last?: SubscriberDetails; samples: DeliverySample[] }>({ samples: [] });
  return useMemo(() => {
    const { last, samples } = history.current;
    const time = Date.now();
    const elapsed = time - (samples.at(-1)?.time ?? 0);
    if (Math.abs(elapsed) < MIN_SAMPLE_MS) return samples;
    const sample = {
      time,
      delivered: perSecond(last?.delivered, subscriber.delivered, elapsed),
      failed: perSecond(last?.failed, subscriber.failed, elapsed),
      lag: subscriber.lag_messages,
    };
    history.current = { last: subscriber, samples: append(samples, sample) };
    return history.current.samples;
  }, [subscriber]);
}
