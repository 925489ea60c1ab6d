package com.etao.hadoop.hbase.queue;

import java.util.ArrayList;
import java.util.Collections;
import java.util.List;

/** Messages that a producer sends to one partition under one sequence number. */
final class Batch extends PublishRequest {
  private static final long MAX_BYTES = 4 << 20;
  private static final int MAX_MESSAGES = 10_000;
  /** What a waiting message and its future take on the heap, beyond their bytes. */
  private static final long OVERHEAD_BYTES = 128;

  final short partition;
  final long deadlineMs;
  /** No message in the batch has a lower number in its outbox. */
  final long firstNumber;
  final List<Delivery> deliveries = new ArrayList<>();
  private List<Message> messages = new ArrayList<>();
  /** Whether a key or the application chose the partition of some message. */
  boolean isPinned;
  long bytes;
  /** 0 until the first attempt. After that the content must not change. */
  long sequence;
  boolean mayBeStored;
  /** How many attempts have timed out. */
  int silences;

  Batch(short partition, long deadlineMs, long firstNumber) {
    this.partition = partition;
    this.deadlineMs = deadlineMs;
    this.firstNumber = firstNumber;
  }

  static long weight(Message message) {
    return message.size() + OVERHEAD_BYTES;
  }

  int size() {
    return deliveries.size();
  }

  boolean accepts(long weight) {
    return sequence == 0 && size() < MAX_MESSAGES && bytes + weight <= MAX_BYTES;
  }

  void add(Message message, long weight, Delivery delivery) {
    messages.add(message);
    deliveries.add(delivery);
    bytes += weight;
  }

  /** An unsent batch of the messages in a range. */
  Batch slice(short target, int from, int to) {
    Batch slice = new Batch(target, deadlineMs, firstNumber);
    slice.isPinned = isPinned;
    for (int index = from; index < to; index++) {
      slice.add(messages.get(index), weight(messages.get(index)), deliveries.get(index));
    }
    return slice;
  }

  /** The TPublishRequest, which stays valid if the batch is settled while it is being sent. */
  Encoder.Fields request(String producerId) {
    List<Message> content = messages;
    return out -> out.structs(FieldIds.PUBLISH_REQUEST_MESSAGES, content, Message::fields)
        .i16(FieldIds.PUBLISH_REQUEST_PARTITION_ID, partition)
        .string(FieldIds.PUBLISH_REQUEST_PRODUCER_ID, producerId)
        .i64(FieldIds.PUBLISH_REQUEST_SEQUENCE_NUMBER, sequence);
  }

  @Override
  boolean isAnsweredBy(PutResult answer) {
    return answer.getIds().size() == size();
  }

  /** Gives each delivery its outcome, and frees the messages. {@code failure} is null if they are stored. */
  void settle(HQueueException failure) {
    messages = Collections.emptyList();
    for (int index = 0; index < size(); index++) {
      if (failure == null) {
        deliveries.get(index).succeed(result.of(index));
      } else {
        deliveries.get(index).fail(failure);
      }
    }
  }
}
