package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.nio.ByteBuffer;
import java.util.Arrays;

/**
 * A position in one partition, for an application that stores its own progress. Unlike a plain id, it lets a {@link Fetcher} notice that
 * unread messages were removed, or that the queue was created again. Immutable.
 */
public final class Bookmark {
  /** The values of TFetch.mark that a client may choose. */
  static final long UNKNOWN = 1;
  static final long STORED = 2;
  static final long ORIGIN = 3;
  private static final byte FORMAT = 1;
  private static final int BYTES = 29;

  final long queueCreatedMs;
  final long mark;
  private final short partition;
  private final MessageID id;

  Bookmark(long queueCreatedMs, short partition, MessageID id, long mark) {
    this.queueCreatedMs = queueCreatedMs;
    this.partition = partition;
    this.id = id;
    this.mark = mark;
  }

  static Bookmark origin(long queueCreatedMs, int partition) {
    return new Bookmark(queueCreatedMs, (short) partition, new MessageID(0), ORIGIN);
  }

  Bookmark moveTo(MessageID next, long nextMark) {
    return new Bookmark(queueCreatedMs, partition, next, nextMark);
  }

  /** The partition in which this is a position. */
  public short getPartition() {
    return partition;
  }

  /** The next message is the first at or after this id. */
  public MessageID getId() {
    return id;
  }

  /** Later versions of the SDK can read these bytes. */
  public byte[] toBytes() {
    return ByteBuffer.allocate(BYTES).put(FORMAT).putLong(queueCreatedMs).putShort(partition)
        .putLong(id.getTimestamp()).putShort(id.getSequenceID()).putLong(mark).array();
  }

  /** Restores a bookmark from the result of {@link #toBytes}. */
  public static Bookmark fromBytes(byte[] bytes) throws HQueueException {
    ByteBuffer in = ByteBuffer.wrap(bytes);
    if (bytes.length != BYTES || in.get() != FORMAT) {
      throw new HQueueException(Code.INVALID, "these bytes are not a bookmark, or a newer SDK wrote them");
    }
    return new Bookmark(in.getLong(), in.getShort(), new MessageID(in.getLong(), in.getShort()), in.getLong());
  }

  @Override
  public boolean equals(Object other) {
    return other instanceof Bookmark && Arrays.equals(toBytes(), ((Bookmark) other).toBytes());
  }

  @Override
  public int hashCode() {
    return 31 * id.hashCode() + partition;
  }

  @Override
  public String toString() {
    return "partition " + partition + " at " + id;
  }
}
