package com.etao.hadoop.hbase.queue.flink;

import com.etao.hadoop.hbase.queue.Bookmark;
import com.etao.hadoop.hbase.queue.Fetched;
import com.etao.hadoop.hbase.queue.MessageID;
import java.io.IOException;
import org.apache.flink.api.connector.source.SourceSplit;
import org.apache.flink.core.memory.DataInputDeserializer;
import org.apache.flink.core.memory.DataOutputSerializer;

/** The unread part of one partition. It is public only because it is part of the source's type. */
public final class PartitionSplit implements SourceSplit {
  static final MessageID UNBOUNDED = new MessageID(Long.MAX_VALUE);

  final Bookmark next;
  /** The first id that is not read. */
  final MessageID stop;

  PartitionSplit(Bookmark next, MessageID stop) {
    this.next = next;
    this.stop = stop;
  }

  @Override
  public String splitId() {
    return Short.toString(next.getPartition());
  }

  /** Whether nothing is left after a fetch. The stop was resolved in the original queue, and is not after its end. */
  boolean endsWith(Fetched fetched) {
    return !stop.equals(UNBOUNDED) && (fetched.getNext().getId().compareTo(stop) >= 0 || fetched.getCaughtUpMs() >= 0 || fetched.isRecreated());
  }

  // | length: u16 | bookmark | stop's timestamp: i64 | stop's sequence: i16 |
  void write(DataOutputSerializer out) throws IOException {
    byte[] bookmark = next.toBytes();
    out.writeShort(bookmark.length);
    out.write(bookmark);
    out.writeLong(stop.getTimestamp());
    out.writeShort(stop.getSequenceID());
  }

  static PartitionSplit read(DataInputDeserializer in) throws IOException {
    byte[] bookmark = new byte[in.readUnsignedShort()];
    in.readFully(bookmark);
    return new PartitionSplit(Bookmark.fromBytes(bookmark), new MessageID(in.readLong(), in.readShort()));
  }

  @Override
  public String toString() {
    return next + (stop.equals(UNBOUNDED) ? "" : " until " + stop);
  }
}
