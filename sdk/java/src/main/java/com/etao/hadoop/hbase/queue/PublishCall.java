package com.etao.hadoop.hbase.queue;

import java.util.Collections;
import java.util.List;
import java.util.function.Consumer;
import org.apache.thrift.TException;
import org.apache.thrift.protocol.TProtocolException;

/** One attempt to store some batches of a queue. */
class PublishCall {
  static final String METHOD = "publishMany";

  final long bytes;
  /** When a pipeline gives up on the reply. */
  long deadlineMs;
  private final String queue;
  private final List<? extends Batch<?>> batches;
  private final Consumer<HQueueException> onEnd;
  volatile List<Encoder.Fields> requests;

  /** {@code onEnd} gets the failure of the whole call, or null if each batch has its outcome. */
  PublishCall(String queue, List<Encoder.Fields> requests, List<? extends Batch<?>> batches, long bytes, Consumer<HQueueException> onEnd) {
    this.queue = queue;
    this.requests = requests;
    this.batches = batches;
    this.onEnd = onEnd;
    this.bytes = bytes;
  }

  static Encoder.Fields arguments(String queue, List<Encoder.Fields> requests) {
    return out -> out.string(FieldIds.PUBLISH_MANY_ARGS_QUEUE_NAME, queue)
        .structs(FieldIds.PUBLISH_MANY_ARGS_REQUESTS, requests, request -> request);
  }

  Encoder.Fields arguments() {
    return arguments(queue, requests);
  }

  /** Makes the call on a connection that carries nothing else. */
  Void make(Connection connection) throws HQueueException {
    return connection.call(METHOD, arguments(), this::readOutcomes);
  }

  Void readOutcomes(Decoder in) throws TException {
    if (in.protocol().readListBegin().size != batches.size()) {
      throw new TProtocolException("the broker did not answer every request");
    }
    for (Batch<?> batch : batches) {
      batch.readOutcome(in);
    }
    return null;
  }

  /** The outcome which says that the broker has no metadata session, or null. */
  HQueueException sessionError() {
    for (Batch<?> batch : batches) {
      if (batch.error != null && batch.error.lacksSession()) {
        return batch.error;
      }
    }
    return null;
  }

  /** How long the call waits on a silent connection, from now. */
  int patienceMs() {
    int patienceMs = Silence.patienceMs(batches.stream().mapToInt(batch -> batch.silences).max().orElse(0));
    return canBeRepeatedIn(patienceMs) ? patienceMs : Silence.UNLIMITED;
  }

  /** A call that has no time left for a repeat does better to wait for its reply. */
  boolean canBeRepeatedIn(long ms) {
    return Threads.nowMs() + ms < batches.stream().mapToLong(batch -> batch.deadlineMs).min().orElse(0);
  }

  void end(HQueueException failure) {
    // A callback that blocks must not keep the messages in memory.
    requests = Collections.emptyList();
    onEnd.accept(failure);
  }
}
