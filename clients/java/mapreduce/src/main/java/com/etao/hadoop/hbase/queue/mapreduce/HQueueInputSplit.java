package com.etao.hadoop.hbase.queue.mapreduce;

import com.etao.hadoop.hbase.queue.MessageID;
import java.io.DataInput;
import java.io.DataOutput;
import java.io.IOException;
import org.apache.hadoop.io.Writable;
import org.apache.hadoop.mapreduce.InputSplit;

/** A range of one partition. Its end is fixed when the splits are computed. */
public class HQueueInputSplit extends InputSplit implements Writable {
  private int partition;
  private String host = "";
  /** host:port of a broker there; empty: none is known. */
  private String broker = "";
  /** Of the cluster that named the broker. */
  private String identity = "";
  private MessageID start = Ids.FIRST;
  private MessageID stop = Ids.FIRST;
  /** The last message of the range is known to be this one; null: it is not known. */
  private MessageID last;
  private long bytes;

  public HQueueInputSplit() {}

  HQueueInputSplit(int partition, Location at, MessageID start, MessageID stop, MessageID last, long bytes) {
    this.partition = partition;
    host = at.host;
    broker = at.broker;
    identity = at.identity;
    this.start = start;
    this.stop = stop;
    this.last = last;
    this.bytes = bytes;
  }

  public int getPartition() {
    return partition;
  }

  /** host:port of the broker to try first, or empty if there is none on the partition's host. */
  public String getBroker() {
    return broker;
  }

  /** The start of the range (inclusive), such as 1700000000000:12. */
  public String getStart() {
    return start.toString();
  }

  /** The end of the range (exclusive). */
  public String getStop() {
    return stop.toString();
  }

  String identity() {
    return identity;
  }

  MessageID start() {
    return start;
  }

  MessageID stop() {
    return stop;
  }

  MessageID last() {
    return last;
  }

  boolean isEmpty() {
    return start.compareTo(stop) >= 0;
  }

  /** The size of the whole partition in bytes, because the size of the range is unknown. 0 if the range is empty. */
  @Override
  public long getLength() {
    return bytes;
  }

  /** The host that stores the partition. */
  @Override
  public String[] getLocations() {
    return new String[] {host};
  }

  @Override
  public void write(DataOutput out) throws IOException {
    out.writeShort(partition);
    out.writeUTF(host);
    out.writeUTF(broker);
    write(out, start);
    write(out, stop);
    out.writeBoolean(last != null);
    if (last != null) {
      write(out, last);
    }
    out.writeLong(bytes);
    out.writeUTF(identity);
  }

  @Override
  public void readFields(DataInput in) throws IOException {
    partition = in.readShort();
    host = in.readUTF();
    broker = in.readUTF();
    start = read(in);
    stop = read(in);
    last = in.readBoolean() ? read(in) : null;
    bytes = in.readLong();
    identity = in.readUTF();
  }

  private static void write(DataOutput out, MessageID id) throws IOException {
    out.writeLong(id.getTimestamp());
    out.writeShort(id.getSequenceID());
  }

  private static MessageID read(DataInput in) throws IOException {
    long timestamp = in.readLong();
    return new MessageID(timestamp, in.readShort());
  }

  @Override
  public String toString() {
    return "partition " + partition + " at " + host + (broker.isEmpty() ? "" : " (broker " + broker + ")") + " from " + getStart() + " to " + getStop();
  }
}
