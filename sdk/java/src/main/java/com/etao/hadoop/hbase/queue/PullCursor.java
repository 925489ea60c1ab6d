package com.etao.hadoop.hbase.queue;

import java.util.ArrayDeque;
import java.util.Deque;
import org.apache.thrift.TException;

/** A pull consumer's progress in one partition. */
final class PullCursor {
  final short partition;
  /** Fetched, and not yet returned to the application. */
  final Deque<Message> buffered = new ArrayDeque<>();
  /** After a failure, the partition is left out until this time. */
  long restUntilMs = Threads.nowMs();
  /** Where the next fetch starts, and the checkpoint that the last fetch saw. Null starts at the checkpoint. */
  private MessageID next;
  private MessageID checkpoint;
  /** What to commit, if anything, and the checkpoint that its fetch saw. The broker detects a seek by the latter. */
  private MessageID returned;
  private MessageID returnedCheckpoint;

  PullCursor(short partition) {
    this.partition = partition;
  }

  Encoder.Fields fetch(String queue, Subscription subscription, int maxMessages, long waitMs) {
    return out -> out.string(1, queue).i16(2, partition).struct(3, what -> subscription.filter.write(what, 7)
        .string(1, next == null ? null : next.toString())
        .string(2, subscription.name).i32(3, maxMessages).i64(4, waitMs).binaries(5, subscription.topics).id(6, checkpoint));
  }

  /** Reads a TFetched, and returns its count of damaged messages. */
  long readFetched(Decoder in) throws TException {
    long skipped = 0;
    while (in.nextField()) {
      switch (in.field()) {
        case 1: buffered.addAll(in.list(Message::read)); break;
        case 2: next = MessageID.read(in); break;
        case 3: checkpoint = MessageID.read(in); break;
        case 4: skipped = in.i64(); break;
        default: in.skip();
      }
    }
    if (buffered.isEmpty()) {
      advance(next);
    }
    return skipped;
  }

  Message take() {
    Message message = buffered.remove();
    advance(buffered.isEmpty() ? next : message.getId().successor());
    return message;
  }

  private void advance(MessageID position) {
    returned = position.equals(checkpoint) ? null : position;
    returnedCheckpoint = checkpoint;
  }

  /** Returns false if a seek has moved the subscriber back. The cursor then starts again at the checkpoint. */
  boolean commit(HQueue queue, String subscriber) throws HQueueException {
    if (returned == null) {
      return true;
    }
    Encoder.Fields arguments = out -> out.string(1, queue.name).string(2, subscriber).i16(3, partition).id(4, returned).id(5, returnedCheckpoint);
    boolean committed = queue.brokers.callAny("commitFetched", arguments, Decoder::bool);
    if (!committed) {
      buffered.clear();
      next = null;
      checkpoint = null;
    } else if (returned.compareTo(checkpoint) > 0) {
      checkpoint = returned;
    }
    returned = null;
    return committed;
  }
}
