package com.etao.hadoop.hbase.queue.flink;

import org.apache.flink.api.connector.source.SourceEvent;

/** Answers {@link PartitionsAssigned}: after {@code waitMs}, the reader holds event time back for its share of {@code count} partitions. */
final class ReaderReady implements SourceEvent {
  private static final long serialVersionUID = 1;

  final int count;
  final long waitMs;

  ReaderReady(int count, long waitMs) {
    this.count = count;
    this.waitMs = waitMs;
  }
}
