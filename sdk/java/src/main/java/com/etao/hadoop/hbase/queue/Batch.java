package com.etao.hadoop.hbase.queue;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.apache.thrift.TException;
import org.apache.thrift.protocol.TProtocolException;

/** Messages that a producer sends to one partition under one sequence number. */
final class Batch {
  private static final long MAX_BYTES = 4 << 20;
  private static final int MAX_MESSAGES = 10_000;
  /** What a waiting message and its future take on the heap, beyond their bytes. */
  private static final long OVERHEAD_BYTES = 128;

  final short partition;
  final long deadlineMs;
  private final List<Message> messages = new ArrayList<>();
  private final List<CompletableFuture<PutResult>> futures = new ArrayList<>();
  long bytes;
  /** 0 until the first attempt. After that the content must not change. */
  long sequence;
  boolean mayBeStored;
  /** The outcome of the last attempt. */
  PutResult result;
  HQueueException error;

  Batch(short partition, long deadlineMs) {
    this.partition = partition;
    this.deadlineMs = deadlineMs;
  }

  static long weight(Message message) {
    return message.size() + OVERHEAD_BYTES;
  }

  int size() {
    return messages.size();
  }

  boolean accepts(long weight) {
    return sequence == 0 && size() < MAX_MESSAGES && bytes + weight <= MAX_BYTES;
  }

  void add(Message message, long weight, CompletableFuture<PutResult> future) {
    messages.add(message);
    futures.add(future);
    bytes += weight;
  }

  /** An unsent batch of the messages in a range. */
  Batch slice(int from, int to) {
    Batch slice = new Batch(partition, deadlineMs);
    for (int index = from; index < to; index++) {
      slice.add(messages.get(index), weight(messages.get(index)), futures.get(index));
    }
    return slice;
  }

  /** The TPublishRequest. */
  Encoder.Fields request(String producerId) {
    return out -> out.structs(1, messages, Message::fields).i16(2, partition).string(7, producerId).i64(8, sequence);
  }

  /** Reads the TPublishOutcome of each batch. */
  static Void readOutcomes(Decoder in, List<Batch> batches) throws TException {
    if (in.protocol().readListBegin().size != batches.size()) {
      throw new TProtocolException("publishMany did not answer every request");
    }
    for (Batch batch : batches) {
      batch.result = null;
      batch.error = null;
      while (in.nextField()) {
        switch (in.field()) {
          case 1: batch.result = PutResult.read(in); break;
          case 2: batch.error = HQueueException.read(in); break;
          default: in.skip();
        }
      }
      if (batch.error == null && (batch.result == null || batch.result.getIds().size() != batch.size())) {
        throw new TProtocolException("publishMany did not return an id for every message");
      }
    }
    return null;
  }

  /** Completes the futures with the last outcome. This runs the application's callbacks. */
  void complete() {
    if (error != null && mayBeStored && !error.mayHaveTakenEffect()) {
      error = error.afterUncertainAttempt();
    }
    for (int index = 0; index < futures.size(); index++) {
      if (error == null) {
        futures.get(index).complete(result.of(index));
      } else {
        futures.get(index).completeExceptionally(error);
      }
    }
  }
}
