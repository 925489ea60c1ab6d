import type { Overview, QueueOverview } from "../api/types";
import { sum } from "../lib/format";
import { append, MIN_SAMPLE_MS, perSecond, type Sample } from "../lib/series";

type Measure = "published" | "delivered" | "lag";
export type Traffic = Sample<Measure>;

/** Recent rates and lag, for each queue and in total. */
export class TrafficHistory {
  total: Traffic[] = [];
  private queues = new Map<string, { last: QueueOverview; samples: Traffic[] }>();

  of(queue: string): Traffic[] {
    return this.queues.get(queue)?.samples ?? [];
  }

  record({ time_ms: time, queues }: Overview) {
    const elapsed = time - (this.total.at(-1)?.time ?? 0);
    if (Math.abs(elapsed) < MIN_SAMPLE_MS) return;
    const measured = queues.map((queue) => {
      const last = this.queues.get(queue.name)?.last;
      // The counters jump when a broker becomes reachable again.
      const before = last?.offline === queue.offline ? last : undefined;
      const published = perSecond(before?.put_messages, queue.put_messages, elapsed);
      const delivered = perSecond(before?.delivered_messages, queue.delivered_messages, elapsed);
      return { queue, sample: { time, published, delivered, lag: queue.lag_messages } };
    });
    const total = (field: Measure) =>
      measured.some(({ sample }) => sample[field] !== null) ? sum(measured, ({ sample }) => sample[field] ?? 0) : null;
    this.total = append(this.total, { time, published: total("published"), delivered: total("delivered"), lag: total("lag") });
    this.queues = new Map(
      measured.map(({ queue, sample }) => [queue.name, { last: queue, samples: append(this.of(queue.name), sample) }]),
    );
  }
}
