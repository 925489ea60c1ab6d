package com.etao.hadoop.hbase.queue.flink;

import org.apache.flink.api.connector.source.SourceEvent;

/** Tells a reader how far added partitions have got. {@link EventTime} describes the protocol. */
final class PartitionsAssigned implements SourceEvent {
  private static final long serialVersionUID = 2;

  /** This many partitions have readers. */
  final int count;
  /** The readers of this many partitions are not idle. */
  final int settled;

  PartitionsAssigned(int count, int settled) {
    this.count = count;
    this.settled = settled;
  }
}
