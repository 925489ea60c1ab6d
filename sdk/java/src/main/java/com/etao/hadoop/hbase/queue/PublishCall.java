package com.etao.hadoop.hbase.queue;

import java.util.Collections;
import java.util.List;
import java.util.function.Consumer;
import org.apache.thrift.TException;

/** One attempt to store some batches of a queue. */
final class PublishCall {
  static final String METHOD = "publishMany";

  final long bytes;
  /** When a pipeline gives up on the reply. */
  long deadlineMs;
  private final String queue;
  private final List<Batch> batches;
  private final Consumer<HQueueException> onEnd;
  private volatile List<Encoder.Fields> requests;

  /** {@code onEnd} gets the failure of the whole call, or null if each batch has its outcome. */
  PublishCall(String queue, List<Encoder.Fields> requests, List<Batch> batches, long bytes, Consumer<HQueueException> onEnd) {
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

  Void readOutcomes(Decoder in) throws TException {
    return Batch.readOutcomes(in, batches);
  }

  /** The outcome which says that the broker has no metadata session, or null. */
  HQueueException sessionError() {
    for (Batch batch : batches) {
      if (batch.error != null && batch.error.lacksSession()) {
        return batch.error;
      }
    }
    return null;
  }

  void end(HQueueException failure) {
    // A callback that blocks must not keep the messages in memory.
    requests = Collections.emptyList();
    onEnd.accept(failure);
  }
}
