package com.etao.hadoop.hbase.queue;

import java.time.Duration;
import java.util.Collections;
import java.util.List;
import org.apache.thrift.TException;

/** What the code says about a queue. A broker creates a missing queue from it, and applies its settings to an existing one. */
final class QueueDeclaration {
  private static final Log LOG = new Log(Queue.class);
  private static final Duration DEFAULT_TTL = Duration.ofDays(7);
  private static final LoggedProblems LOGGED = new LoggedProblems();

  private final int partitions;
  private final Duration ttl;
  private final Duration dedupWindow;
  private final String purpose;

  /** An argument is null if the code does not give it. */
  QueueDeclaration(int partitions, Duration ttl, Duration dedupWindow, String purpose) {
    this.partitions = partitions;
    this.ttl = ttl;
    this.dedupWindow = dedupWindow;
    this.purpose = purpose;
  }

  /** Whether it has a value that also applies to an existing queue. */
  boolean hasSettings() {
    return ttl != null || dedupWindow != null;
  }

  void send(HQueue queue, int patienceMs) throws HQueueException {
    Encoder.Fields arguments = out -> out.struct(FieldIds.DECLARE_QUEUE_ARGS_SPEC, spec -> write(spec, queue.name));
    List<String> warnings = queue.brokers.tryInTurn(true, patienceMs,
        connection -> connection.call("declareQueue", arguments, in -> in.list(Decoder::string)), value -> null);
    for (String warning : warnings) {
      String line = "queue " + queue.name + ": " + warning;
      if (LOGGED.isNewWarning(line)) {
        LOG.warn("{}", line);
      }
    }
  }

  private void write(Encoder out, String name) throws TException {
    out.string(FieldIds.QUEUE_SPEC_NAME, name)
        .i32(FieldIds.QUEUE_SPEC_PARTITIONS, partitions)
        .i64(FieldIds.QUEUE_SPEC_TTL_SECONDS, (ttl == null ? DEFAULT_TTL : ttl).getSeconds())
        .bool(FieldIds.QUEUE_SPEC_TTL_IS_DEFAULT, ttl == null)
        .mapByName(FieldIds.QUEUE_SPEC_CONFIGURATION, Collections.emptyMap())
        .string(FieldIds.QUEUE_SPEC_PURPOSE, purpose);
    if (dedupWindow != null) {
      out.i64(FieldIds.QUEUE_SPEC_DEDUP_WINDOW_MS, dedupWindow.toMillis());
    }
  }
}
