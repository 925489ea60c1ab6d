package com.etao.hadoop.hbase.queue;

import java.util.Map;

/** Reads one partition, in order. */
public final class PartitionScanner extends MessageScanner {
  PartitionScanner(HQueue queue, Map<Short, Scan> scans) {
    super(queue, scans);
  }
}
