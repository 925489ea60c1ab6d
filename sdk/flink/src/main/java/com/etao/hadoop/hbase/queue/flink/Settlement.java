package com.etao.hadoop.hbase.queue.flink;

import java.util.HashMap;
import java.util.Map;

/** The enumerator's half of the protocol in {@link EventTime}: it decides when added partitions no longer hold event time back. */
final class Settlement {
  /** The time for a watermark to follow its reader's answer. By default, Flink takes 200 ms to generate it and 100 ms to send it. */
  private static final long IN_FLIGHT_MS = 1000;

  private final Map<Integer, Long> readyAtMs = new HashMap<>();
  private PartitionsAssigned state;

  Settlement(int partitions) {
    state = new PartitionsAssigned(partitions, partitions);
  }

  PartitionsAssigned state() {
    return state;
  }

  /** Returns whether the state has changed. The count falls if the queue was created again with fewer partitions. */
  boolean update(int count, int readers, long nowMs) {
    if (count != state.count) {
      readyAtMs.clear();
      state = new PartitionsAssigned(count, Math.min(count, state.settled));
      return true;
    }
    if (state.settled < count && readyAtMs.values().stream().filter(atMs -> atMs <= nowMs).count() >= readers) {
      state = new PartitionsAssigned(count, count);
      return true;
    }
    return false;
  }

  void ready(int subtask, ReaderReady answer, long nowMs) {
    if (answer.count == state.count) {
      readyAtMs.put(subtask, nowMs + IN_FLIGHT_MS + answer.waitMs);
    }
  }
}
