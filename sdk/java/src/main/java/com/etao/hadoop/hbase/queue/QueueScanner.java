package com.etao.hadoop.hbase.queue;

import java.util.Map;

/**
 * Reads all partitions of a queue, in the order of their numbers.
 *
 * <p>This example reads the payments of the last ten minutes:
 *
 * <pre>{@code
 * Scan recent = new Scan(new MessageID(System.currentTimeMillis() - 600_000), null).addTopic("paid");
 * try (QueueScanner scanner = orders.getQueueScanner(recent)) {
 *   for (Message message; (message = scanner.next()) != null; ) {
 *     System.out.println("found " + message.getText());
 *   }
 * }
 * }</pre>
 */
public final class QueueScanner extends MessageScanner {
  QueueScanner(HQueue queue, Map<Short, Scan> scans) {
    super(queue, scans);
  }
}
