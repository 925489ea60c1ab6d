package com.etao.hadoop.hbase.queue;

import java.util.Map;

/** Reads several partitions, each with its own range, in the order of their numbers. */
public final class CombinedPartitionScanner extends MessageScanner {
  CombinedPartitionScanner(HQueue queue, Map<Short, Scan> scans) {
    super(queue, scans);
  }
}
