package com.etao.hadoop.hbase.queue;

import java.util.ArrayList;
import java.util.List;
import org.apache.thrift.TException;

/** A numbered batch of jobs for one partition, or one job with an idempotency key. */
final class JobRequest extends PublishRequest {
  /** Half of the time for which a broker remembers a sequence number. */
  private static final long REPEAT_NUMBERED_MS = 300_000;
  /** A queue remembers an idempotency key for 2 minutes by default, and a try can take 30 s to arrive. */
  private static final long REPEAT_IDEMPOTENT_MS = 90_000;

  final JobPut first;
  final List<JobPut> puts = new ArrayList<>();
  final short partition;
  /** A later repeat might not be recognized. */
  final long repeatUntilMs;
  private final String producerId;
  private final long sequence;

  JobRequest(JobPut first, short partition, Numbering numbering) {
    this.first = first;
    this.partition = partition;
    puts.add(first);
    repeatUntilMs = Threads.nowMs() + (first.isNumbered() ? REPEAT_NUMBERED_MS : REPEAT_IDEMPOTENT_MS);
    producerId = numbering.producerId;
    sequence = first.isNumbered() ? numbering.next(partition) : 0;
  }

  boolean mayBeStored() {
    return first.repeat == this;
  }

  boolean hasRoom() {
    return !mayBeStored() && puts.size() < first.maxBatchSize;
  }

  @Override
  boolean isAnsweredBy(PutResult answer) {
    return answer.getIds().size() == puts.size() || (first.isDelayed() && answer.getHandle() != null);
  }

  void write(Encoder out) throws TException {
    out.structs(FieldIds.PUBLISH_REQUEST_MESSAGES, puts, put -> put.message.fields())
        .i16(FieldIds.PUBLISH_REQUEST_PARTITION_ID, partition);
    if (first.isNumbered()) {
      out.string(FieldIds.PUBLISH_REQUEST_PRODUCER_ID, producerId)
          .i64(FieldIds.PUBLISH_REQUEST_SEQUENCE_NUMBER, sequence);
    } else {
      out.binary(FieldIds.PUBLISH_REQUEST_KEY, first.key)
          .binary(FieldIds.PUBLISH_REQUEST_IDEMPOTENCY_KEY, first.idempotencyKey)
          .i64(FieldIds.PUBLISH_REQUEST_DELIVER_AT_MS, first.options.deliverAtMs)
          .i64(FieldIds.PUBLISH_REQUEST_DELAY_MS, first.options.delayMs)
          .bool(FieldIds.PUBLISH_REQUEST_ORDERED_BY_KEY, true);
    }
  }
}
