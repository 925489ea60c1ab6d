package com.etao.hadoop.hbase.queue.flink;

import com.etao.hadoop.hbase.queue.Fetched;
import com.etao.hadoop.hbase.queue.Message;
import java.util.List;
import org.apache.flink.api.connector.source.SourceOutput;
import org.apache.flink.util.Collector;

/** Emits the records of one split, and knows how far it has got. */
final class SplitEmitter<T> implements Collector<T> {
  /** Null until the reader is first polled with this split. */
  SourceOutput<T> output;
  /** How long the split's watermark may need to reach the job's. */
  long readyInMs = EventTime.NOT_READY;
  private PartitionSplit split;
  /** The reply that is being emitted, or null, and how many of its messages are done. */
  private Fetched reply;
  private int emitted;
  private long timestamp;
  private long remaining;
  private boolean hasRecords;
  private boolean isAbsent;

  SplitEmitter(PartitionSplit split) {
    this.split = split;
  }

  PartitionSplit snapshot() {
    return reply == null ? split : new PartitionSplit(reply.getNext(emitted), split.stop);
  }

  void begin(Fetched fetched) {
    reply = fetched;
    emitted = 0;
  }

  /** Takes the next message of the reply, or returns null. Its records must be collected before the next snapshot. */
  Message next() {
    List<Message> messages = reply.getMessages();
    if (emitted == messages.size() || messages.get(emitted).getId().compareTo(split.stop) >= 0) {
      return null;
    }
    Message message = messages.get(emitted++);
    timestamp = message.getId().getTimestamp();
    return message;
  }

  /** Returns the reply that is done. */
  Fetched end() {
    Fetched done = reply;
    split = snapshot();
    reply = null;
    return done;
  }

  short partition() {
    return split.next.getPartition();
  }

  boolean hasRecords() {
    return hasRecords;
  }

  boolean isAbsent() {
    return isAbsent;
  }

  /** A queue that was created again may lack the partition, which then must not hold event time back. */
  void markAbsent() {
    isAbsent = true;
    hasRecords = false;
    readyInMs = EventTime.NOT_READY;
    output.markIdle();
  }

  void markPresent() {
    if (isAbsent) {
      isAbsent = false;
      output.markActive();
    }
  }

  /** Records the split's backlog, and returns by how much it has grown. */
  long setRemaining(long messages) {
    long growth = messages - remaining;
    remaining = messages;
    return growth;
  }

  @Override
  public void collect(T record) {
    output.collect(record, timestamp);
    hasRecords = true;
  }

  @Override
  public void close() {
    // The reader releases the output when the split ends.
  }
}
