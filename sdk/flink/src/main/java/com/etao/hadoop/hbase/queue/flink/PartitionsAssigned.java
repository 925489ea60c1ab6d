package com.etao.hadoop.hbase.queue.flink;

import org.apache.flink.api.connector.source.SourceEvent;

/** Tells a reader that the first {@code count} partitions have readers. While the queue has more, event time must not advance. */
final class PartitionsAssigned implements SourceEvent {
  private static final long serialVersionUID = 1;

  final int count;

  PartitionsAssigned(int count) {
    this.count = count;
  }
}
