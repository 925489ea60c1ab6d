package com.etao.hadoop.hbase.queue;

import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** Waits for messages in several partitions at once, on one connection. */
final class FetchRound {
  /** A broker runs up to 64 calls of one connection at a time. */
  static final int MAX_PARTITIONS = 48;
  private static final int PARTITION_MESSAGES = 20_000;
  private static final int PARTITION_BYTES = 2 << 20;
  private static final int ROUND_BYTES = 8 << 20;
  /** Large messages exceed the requested size. No further reply is read beyond this one. */
  private static final long MAX_BYTES = 2L * ROUND_BYTES;

  /** Each partition that was answered is in one of these. */
  final Map<Short, Fetched> replies = new HashMap<>();
  final Map<Short, HQueueException> errors = new HashMap<>();
  /** The partition count of the queue, or 0 if replies were left unread. */
  int partitions;
  private final HQueue queue;
  private final Scan scan;

  FetchRound(HQueue queue, Scan scan) {
    this.queue = queue;
    this.scan = scan;
  }

  FetchRound run(Connection connection, List<Bookmark> group, long waitMs) throws HQueueException {
    connection.setTimeout(queue.brokers.dialer.timeoutMs + waitMs);
    try {
      partitions = exchange(connection, group, waitMs);
      return this;
    } finally {
      connection.setTimeout(queue.brokers.dialer.timeoutMs);
      if (partitions == 0) {
        connection.close();
      }
    }
  }

  /** A reply ends the waits of the calls before it, so the first reply is followed by a call that does not wait, which ends the rest. */
  private int exchange(Connection connection, List<Bookmark> group, long waitMs) throws HQueueException {
    String method = scan.filter.method("fetch");
    int maxBytes = Math.min(PARTITION_BYTES, ROUND_BYTES / group.size());
    for (Bookmark from : group) {
      connection.send(method,
          out -> out.string(FieldIds.FETCH_ARGS_QUEUE_NAME, queue.name)
              .i16(FieldIds.FETCH_ARGS_PARTITION_ID, from.getPartition())
              .struct(FieldIds.FETCH_ARGS_WHAT, what -> {
                what.string(FieldIds.FETCH_POSITION, from.getId().toString())
                    .i32(FieldIds.FETCH_MAX_MESSAGES, PARTITION_MESSAGES)
                    .i64(FieldIds.FETCH_WAIT_MS, waitMs)
                    .binaries(FieldIds.FETCH_TOPICS, scan.topics)
                    .i64(FieldIds.FETCH_MARK, from.mark)
                    .i32(FieldIds.FETCH_MAX_BYTES, maxBytes);
                scan.filter.write(what, FieldIds.FETCH_FILTER);
              }));
    }
    long bytes = 0;
    for (Bookmark from : group) {
      if (bytes >= MAX_BYTES) {
        return 0;
      }
      try {
        Fetched fetched = connection.receive(method, in -> Fetched.read(in, from));
        replies.put(from.getPartition(), fetched);
        bytes += fetched.getMessages().stream().mapToLong(Message::size).sum();
      } catch (HQueueException error) {
        if (error.needsAnotherBroker() || connection.isClosed()) {
          throw error;
        }
        errors.put(from.getPartition(), error);
      }
      if (from == group.get(0)) {
        connection.send("getQueueLocations", out -> out.string(FieldIds.GET_QUEUE_LOCATIONS_ARGS_QUEUE_NAME, queue.name));
      }
    }
    return connection.receive("getQueueLocations", in -> in.list(Decoder::string)).size();
  }
}
