package com.etao.hadoop.hbase.queue;

import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.function.Predicate;
import org.apache.thrift.TException;
import org.apache.thrift.protocol.TProtocolException;

/**
 * One request to a broker: the messages of a partition under one sequence number, or a single job that cannot be numbered.
 *
 * @param <T> what receives the outcome of a message
 */
final class Batch<T> {
  private static final long MAX_BYTES = 4 << 20;
  private static final int MAX_MESSAGES = 10_000;
  /** What a waiting message and its future take on the heap, beyond their bytes. */
  private static final long OVERHEAD_BYTES = 128;

  /** No message in the batch has a lower number in its outbox. */
  final long firstNumber;
  final List<T> entries = new ArrayList<>();
  private List<Message> messages = new ArrayList<>();
  short partition;
  long deadlineMs;
  /** Whether a key or the application chose the partition of some message. */
  boolean isPinned;
  long bytes;
  /** 0 until the first attempt. */
  long sequence;
  /** Once this is set, the partition and the content must not change. */
  boolean mayBeStored;
  /** Whether an attempt with exactly this content may have been stored. */
  boolean wasUnanswered;
  /** If this is the first message of a batch that may be stored, its other messages. They follow in the lane, with the same number. */
  Batch<T> rest;
  /** How many attempts have timed out. */
  int silences;
  /** The outcome of the last attempt is its error, or else its result. */
  HQueueException error;
  PutResult result;

  Batch(short partition, long deadlineMs, long firstNumber) {
    this.partition = partition;
    this.deadlineMs = deadlineMs;
    this.firstNumber = firstNumber;
  }

  static long weight(Message message) {
    return message.size() + OVERHEAD_BYTES;
  }

  int size() {
    return entries.size();
  }

  boolean accepts(long weight) {
    return sequence == 0 && size() < MAX_MESSAGES && bytes + weight <= MAX_BYTES;
  }

  void add(Message message, long weight, T entry) {
    messages.add(message);
    entries.add(entry);
    bytes += weight;
  }

  /** Tests each entry once, in order. */
  void removeIf(Predicate<T> isRemoved) {
    for (int index = 0; index < size();) {
      if (isRemoved.test(entries.get(index))) {
        entries.remove(index);
        bytes -= weight(messages.remove(index));
      } else {
        index++;
      }
    }
  }

  /** An unsent batch of the messages in a range. */
  Batch<T> slice(short target, int from, int to) {
    Batch<T> slice = new Batch<>(target, deadlineMs, firstNumber);
    slice.isPinned = isPinned;
    for (int index = from; index < to; index++) {
      slice.add(messages.get(index), weight(messages.get(index)), entries.get(index));
    }
    return slice;
  }

  /** Like {@link #slice}, for a batch that may be stored. A broker refuses the part if it has stored the number with another count. */
  Batch<T> partUnderSameNumber(int from, int to) {
    Batch<T> part = slice(partition, from, to);
    part.sequence = sequence;
    part.mayBeStored = true;
    return part;
  }

  /** The numbered TPublishRequest, which stays valid if the batch is settled while it is being sent. */
  Encoder.Fields request(String producerId) {
    List<Message> content = messages;
    return out -> out.structs(FieldIds.PUBLISH_REQUEST_MESSAGES, content, Message::fields)
        .i16(FieldIds.PUBLISH_REQUEST_PARTITION_ID, partition)
        .string(FieldIds.PUBLISH_REQUEST_PRODUCER_ID, producerId)
        .i64(FieldIds.PUBLISH_REQUEST_SEQUENCE_NUMBER, sequence);
  }

  /** Reads a TPublishResult. */
  Void readResult(Decoder in) throws TException {
    result = PutResult.read(in);
    error = null;
    boolean isDelayed = sequence == 0 && result.getHandle() != null;
    if (!isDelayed && result.getIds().size() != size()) {
      throw new TProtocolException("the broker did not return an id for every message");
    }
    return null;
  }

  /** Reads a TPublishOutcome. */
  void readOutcome(Decoder in) throws TException {
    result = null;
    error = null;
    while (in.nextField()) {
      switch (in.field()) {
        case FieldIds.PUBLISH_OUTCOME_RESULT: readResult(in); break;
        case FieldIds.PUBLISH_OUTCOME_ERROR: error = HQueueException.read(in); break;
        default: in.skip();
      }
    }
    if (error == null && result == null) {
      throw new TProtocolException("the broker returned an empty outcome");
    }
  }

  boolean failedWith(HQueueException.Code code) {
    return error != null && error.getCode() == code;
  }

  void freeMessages() {
    messages = Collections.emptyList();
  }
}
