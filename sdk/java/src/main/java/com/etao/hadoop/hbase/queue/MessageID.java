package com.etao.hadoop.hbase.queue;

import org.apache.thrift.TException;

/** The position of a message in its partition. Ids increase strictly within a partition. */
public final class MessageID implements Comparable<MessageID> {
  private final long timestamp;
  private final short sequenceID;

  /** The first id of a millisecond, counted from 1970 UTC. */
  public MessageID(long timestamp) {
    this(timestamp, (short) 0);
  }

  /** An id is a time in milliseconds since 1970, and a sequence number within that millisecond. */
  public MessageID(long timestamp, short sequenceID) {
    this.timestamp = timestamp;
    this.sequenceID = sequenceID;
  }

  /** When the message was stored, in milliseconds since 1970 UTC. */
  public long getTimestamp() {
    return timestamp;
  }

  /** The number within the millisecond. */
  public short getSequenceID() {
    return sequenceID;
  }

  /** The next possible id, at which a scan continues after this message. */
  public MessageID successor() {
    return sequenceID == Short.MAX_VALUE ? new MessageID(timestamp + 1) : new MessageID(timestamp, (short) (sequenceID + 1));
  }

  static MessageID read(Decoder in) throws TException {
    long timestamp = 0;
    short sequenceID = 0;
    while (in.nextField()) {
      switch (in.field()) {
        case FieldIds.MESSAGE_ID_TIMESTAMP: timestamp = in.i64(); break;
        case FieldIds.MESSAGE_ID_SEQUENCE_ID: sequenceID = in.i16(); break;
        default: in.skip();
      }
    }
    return new MessageID(timestamp, sequenceID);
  }

  void write(Encoder out) throws TException {
    out.i64(FieldIds.MESSAGE_ID_TIMESTAMP, timestamp).i16(FieldIds.MESSAGE_ID_SEQUENCE_ID, sequenceID);
  }

  @Override
  public int compareTo(MessageID other) {
    return timestamp == other.timestamp ? Short.compare(sequenceID, other.sequenceID) : Long.compare(timestamp, other.timestamp);
  }

  @Override
  public boolean equals(Object other) {
    return other instanceof MessageID && compareTo((MessageID) other) == 0;
  }

  @Override
  public int hashCode() {
    return Long.hashCode(timestamp << 15 | sequenceID);
  }

  /** As the command line writes it: {@code 1700000000000:12}. */
  @Override
  public String toString() {
    return timestamp + ":" + sequenceID;
  }
}
