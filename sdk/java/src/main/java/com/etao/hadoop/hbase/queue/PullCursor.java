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
    return out -> out.string(FieldIds.FETCH_ARGS_QUEUE_NAME, queue)
        .i16(FieldIds.FETCH_ARGS_PARTITION_ID, partition)
        .struct(FieldIds.FETCH_ARGS_WHAT, what -> subscription.filter.write(what, FieldIds.FETCH_FILTER)
            .string(FieldIds.FETCH_POSITION, next == null ? null : next.toString())
            .string(FieldIds.FETCH_SUBSCRIBER, subscription.name)
            .i32(FieldIds.FETCH_MAX_MESSAGES, maxMessages)
            .i64(FieldIds.FETCH_WAIT_MS, waitMs)
            .binaries(FieldIds.FETCH_TOPICS, subscription.topics)
            .id(FieldIds.FETCH_COMMITTED_ID, checkpoint));
  }

  /** Reads a TFetched, and returns its count of damaged messages. */
  long readFetched(Decoder in) throws TException {
    long skipped = 0;
    while (in.nextField()) {
      switch (in.field()) {
        case FieldIds.FETCHED_MESSAGES: buffered.addAll(in.list(Message::read)); break;
        case FieldIds.FETCHED_NEXT_ID: next = MessageID.read(in); break;
        case FieldIds.FETCHED_COMMITTED_ID: checkpoint = MessageID.read(in); break;
        case FieldIds.FETCHED_DAMAGED: skipped = in.i64(); break;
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
    Encoder.Fields arguments = out -> out.string(FieldIds.COMMIT_FETCHED_ARGS_QUEUE_NAME, queue.name)
        .string(FieldIds.COMMIT_FETCHED_ARGS_SUBSCRIBER, subscriber)
        .i16(FieldIds.COMMIT_FETCHED_ARGS_PARTITION_ID, partition)
        .id(FieldIds.COMMIT_FETCHED_ARGS_NEXT_ID, returned)
        .id(FieldIds.COMMIT_FETCHED_ARGS_COMMITTED_ID, returnedCheckpoint);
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
