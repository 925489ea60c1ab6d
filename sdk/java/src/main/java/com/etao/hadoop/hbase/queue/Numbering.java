package com.etao.hadoop.hbase.queue;

import java.util.HashMap;
import java.util.Map;
import java.util.UUID;

/** A producer id and its sequence numbers. One shipment uses it at a time, so a batch that is being retried holds up no other shipment. */
final class Numbering {
  final String producerId = UUID.randomUUID().toString();
  private final Map<Short, Long> lastSequences = new HashMap<>();

  long next(short partition) {
    return lastSequences.merge(partition, 1L, Long::sum);
  }
}
