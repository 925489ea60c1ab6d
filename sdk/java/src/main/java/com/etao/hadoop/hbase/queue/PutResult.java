package com.etao.hadoop.hbase.queue;

import java.util.Collections;
import java.util.List;
import org.apache.thrift.TException;

/** Where a put was stored. */
public final class PutResult {
  private short partition;
  private List<MessageID> ids = Collections.emptyList();
  private boolean duplicate;
  private boolean replaced;
  private String handle;
  /** The queue's partition count, or 0 if the broker did not say. */
  int partitions;
  boolean forwarded;

  private PutResult() {}

  /** The partition of the put. */
  public short getPartition() {
    return partition;
  }

  /** The id of the first message, or null for a delayed put. */
  public MessageID getId() {
    return ids.isEmpty() ? null : ids.get(0);
  }

  /** The ids in the order of the messages. Empty for a delayed put, whose messages get their ids when they are due. */
  public List<MessageID> getIds() {
    return Collections.unmodifiableList(ids);
  }

  /** Whether an earlier put with the same idempotency key had stored the messages, or {@code KEEP} has found a pending put. */
  public boolean isDuplicate() {
    return duplicate;
  }

  /** Whether a named put has replaced a pending one, which is never released. */
  public boolean isReplaced() {
    return replaced;
  }

  /** What identifies a delayed put to {@link Queue#cancel} and {@code hqueue delayed}, otherwise null. */
  public String getHandle() {
    return handle;
  }

  /** The job id of the first message, for {@link Queue#getJobStatus}. It can be stored, logged or put in a URL. */
  public String jobId() {
    return handle != null ? handle : JobIds.ofStored(partition, getId());
  }

  /** Returns {@link #jobId}. This getter makes the id a part of the receipt's JSON. */
  public String getJobId() {
    return jobId();
  }

  /** The result for one message of a producer's batch. */
  PutResult of(int index) {
    PutResult one = new PutResult();
    one.partition = partition;
    one.ids = Collections.singletonList(ids.get(index));
    return one;
  }

  static PutResult read(Decoder in) throws TException {
    PutResult result = new PutResult();
    while (in.nextField()) {
      switch (in.field()) {
        case FieldIds.PUBLISH_RESULT_PARTITION_ID: result.partition = in.i16(); break;
        case FieldIds.PUBLISH_RESULT_IDS: result.ids = in.list(MessageID::read); break;
        case FieldIds.PUBLISH_RESULT_DUPLICATE: result.duplicate = in.bool(); break;
        case FieldIds.PUBLISH_RESULT_HANDLE: result.handle = in.string(); break;
        case FieldIds.PUBLISH_RESULT_PARTITIONS: result.partitions = in.i32(); break;
        case FieldIds.PUBLISH_RESULT_FORWARDED: result.forwarded = in.bool(); break;
        case FieldIds.PUBLISH_RESULT_REPLACED: result.replaced = in.bool(); break;
        default: in.skip();
      }
    }
    return result;
  }

  @Override
  public String toString() {
    return "PutResult(partition " + partition + ", " + (handle == null ? "ids " + ids : "delayed as " + handle)
        + (duplicate ? ", duplicate" : "") + (replaced ? ", replaced" : "") + ", job " + jobId() + ")";
  }
}
