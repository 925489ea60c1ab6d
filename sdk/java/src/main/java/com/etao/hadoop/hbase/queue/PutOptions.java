package com.etao.hadoop.hbase.queue;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.List;

/** The options of one put. */
public final class PutOptions {
  static final short ANY_PARTITION = -1;

  private Short partition;
  private byte[] idempotencyKey;
  private long delayMs;
  private long deliverAtMs;

  /** Uses this partition whatever the messages' keys are. -1 lets the broker choose. */
  public PutOptions setPartition(short partition) {
    this.partition = partition;
    return this;
  }

  /** A put that repeats this key within the queue's deduplication window stores nothing, and returns the first result. */
  public PutOptions setIdempotencyKey(String key) {
    if (key.isEmpty()) {
      throw new IllegalArgumentException("the idempotency key is empty");
    }
    idempotencyKey = key.getBytes(UTF_8);
    return this;
  }

  /** Holds the messages for this long, by the broker's clock. */
  public PutOptions setDelay(Duration delay) {
    delayMs = delay.toMillis();
    return this;
  }

  /** Holds the messages until this time. */
  public PutOptions setDeliverAt(Instant time) {
    deliverAtMs = time.toEpochMilli();
    return this;
  }

  PutResult put(Brokers brokers, String queue, List<Message> messages) throws HQueueException {
    short target = partition == null ? ANY_PARTITION : partition;
    if (target < ANY_PARTITION) {
      throw new HQueueException(Code.INVALID, "there is no partition " + target);
    }
    byte[] key = partition == null ? commonKey(messages) : null;
    if (key == null && idempotencyKey == null && delayMs == 0 && deliverAtMs == 0) {
      // Every release of the broker has this method, and its result is the start of a TPublishResult.
      return brokers.call("putMessagesForIds",
          out -> out.string(FieldIds.PUT_MESSAGES_FOR_IDS_ARGS_QUEUE_NAME, queue)
              .i16(FieldIds.PUT_MESSAGES_FOR_IDS_ARGS_PARTITION_ID, target)
              .structs(FieldIds.PUT_MESSAGES_FOR_IDS_ARGS_T_MESSAGES, messages, Message::fields),
          PutResult::read);
    }
    Encoder.Fields request = out -> out.structs(FieldIds.PUBLISH_REQUEST_MESSAGES, messages, Message::fields)
        .i16(FieldIds.PUBLISH_REQUEST_PARTITION_ID, target)
        .binary(FieldIds.PUBLISH_REQUEST_KEY, key)
        .binary(FieldIds.PUBLISH_REQUEST_IDEMPOTENCY_KEY, idempotencyKey)
        .i64(FieldIds.PUBLISH_REQUEST_DELIVER_AT_MS, deliverAtMs)
        .i64(FieldIds.PUBLISH_REQUEST_DELAY_MS, delayMs);
    return brokers.call("publish",
        out -> out.string(FieldIds.PUBLISH_ARGS_QUEUE_NAME, queue)
            .struct(FieldIds.PUBLISH_ARGS_REQUEST, request),
        PutResult::read);
  }

  private static byte[] commonKey(List<Message> messages) throws HQueueException {
    byte[] key = messages.isEmpty() ? null : messages.get(0).getKey();
    for (Message message : messages) {
      if (!Arrays.equals(key, message.getKey())) {
        throw new HQueueException(Code.INVALID, "a put goes to one partition, but these messages have different keys: use a Producer");
      }
    }
    return key;
  }
}
