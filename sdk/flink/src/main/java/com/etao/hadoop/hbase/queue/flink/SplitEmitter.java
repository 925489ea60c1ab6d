package com.etao.hadoop.hbase.queue.flink;

import com.etao.hadoop.hbase.queue.Fetched;
import com.etao.hadoop.hbase.queue.Message;
import java.time.Duration;
import java.util.List;
import org.apache.flink.api.common.eventtime.Watermark;
import org.apache.flink.api.connector.source.SourceOutput;
import org.apache.flink.util.Collector;

/** Emits the records and watermarks of one split, and knows how far it has got. */
final class SplitEmitter<T> implements Collector<T> {
  /** Null until the reader is first polled with this split. */
  SourceOutput<T> output;
  private PartitionSplit split;
  /** The reply that is being emitted, or null, and how many of its messages are done. */
  private Fetched reply;
  private int emitted;
  private long timestamp;
  private long remaining;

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

  /** Ids rise, so no later message is older than the next id. At the end of the partition, only a put in flight can be older than the fetch. */
  void emitWatermark(Fetched done, Duration delay) {
    output.emitWatermark(new Watermark(Math.max(split.next.getId().getTimestamp() - 1, done.getCaughtUpMs() - delay.toMillis())));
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
  }

  @Override
  public void close() {
    // The reader releases the output when the split ends.
  }
}
