package com.etao.hadoop.hbase.queue;

import java.util.Map;

/** Reads all partitions of a queue, in the order of their numbers. */
public final class QueueScanner extends MessageScanner {
  QueueScanner(HQueue queue, Map<Short, Scan> scans) {
    super(queue, scans);
  }
}
