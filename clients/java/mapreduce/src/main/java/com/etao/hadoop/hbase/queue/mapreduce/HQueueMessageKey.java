package com.etao.hadoop.hbase.queue.mapreduce;

import com.etao.hadoop.hbase.queue.Message;
import com.etao.hadoop.hbase.queue.MessageID;
import java.io.DataInput;
import java.io.DataOutput;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.util.Collections;
import java.util.Map;
import java.util.TreeMap;
import org.apache.hadoop.io.WritableComparable;
import org.apache.hadoop.io.WritableComparator;
import org.apache.hadoop.io.WritableUtils;

/**
 * A message's partition, id, topic and headers. Keys are ordered by partition and id, which identify a message. Comparisons ignore
 * the topic and headers.
 *
 * <p>Serialized as partition (2 bytes), timestamp (8) and sequence (2), all big-endian like a queue's row keys in HBase, followed by
 * the topic and headers.
 */
public class HQueueMessageKey implements WritableComparable<HQueueMessageKey> {
  /** Bytes of what is compared. */
  private static final int PLACE_BYTES = 12;

  private short partition;
  private long timestamp;
  private short sequence;
  private byte[] topic = new byte[0];
  private Map<String, byte[]> headers = Collections.emptyMap();

  public HQueueMessageKey() {}

  public HQueueMessageKey(int partition, long timestamp, int sequence, byte[] topic) {
    this.partition = (short) partition;
    this.timestamp = timestamp;
    this.sequence = (short) sequence;
    this.topic = topic.clone();
  }

  /** Creates a copy. Use it to keep a key, because the reader reuses its key object for the next message. */
  public HQueueMessageKey(HQueueMessageKey other) {
    this(other.partition, other.timestamp, other.sequence, other.topic);
    headers = other.headers;
  }

  void set(int partition, Message message) {
    MessageID id = message.getId();
    this.partition = (short) partition;
    timestamp = id.getTimestamp();
    sequence = id.getSequenceID();
    topic = message.getTopic();
    headers = Collections.emptyMap();
    if (!message.getHeaders().isEmpty()) {
      headers = new TreeMap<>(message.getHeaders());
    }
  }

  /** The partition, numbered from 0. */
  public int getPartition() {
    return partition;
  }

  /** The first part of the id: milliseconds since 1970 UTC. */
  public long getTimestamp() {
    return timestamp;
  }

  /** The second part of the id: the sequence number within the millisecond. */
  public int getSequence() {
    return sequence;
  }

  /** The id as text, such as 1700000000000:12. */
  public String getId() {
    return Ids.text(timestamp, sequence);
  }

  /** The topic's bytes. Do not modify the array. */
  public byte[] getTopicBytes() {
    return topic;
  }

  /** The topic, decoded as UTF-8. */
  public String getTopic() {
    return new String(topic, StandardCharsets.UTF_8);
  }

  /** The headers by name; empty if the message has none. */
  public Map<String, byte[]> getHeaders() {
    return Collections.unmodifiableMap(headers);
  }

  @Override
  public void write(DataOutput out) throws IOException {
    out.writeShort(partition);
    out.writeLong(timestamp);
    out.writeShort(sequence);
    writeBytes(out, topic);
    WritableUtils.writeVInt(out, headers.size());
    for (Map.Entry<String, byte[]> header : headers.entrySet()) {
      writeBytes(out, header.getKey().getBytes(StandardCharsets.UTF_8));
      writeBytes(out, header.getValue());
    }
  }

  @Override
  public void readFields(DataInput in) throws IOException {
    partition = in.readShort();
    timestamp = in.readLong();
    sequence = in.readShort();
    topic = readBytes(in);
    headers = Collections.emptyMap();
    int count = WritableUtils.readVInt(in);
    if (count > 0) {
      headers = new TreeMap<>();
    }
    for (int n = 0; n < count; n++) {
      String name = new String(readBytes(in), StandardCharsets.UTF_8);
      headers.put(name, readBytes(in));
    }
  }

  private static void writeBytes(DataOutput out, byte[] bytes) throws IOException {
    WritableUtils.writeVInt(out, bytes.length);
    out.write(bytes);
  }

  private static byte[] readBytes(DataInput in) throws IOException {
    byte[] bytes = new byte[WritableUtils.readVInt(in)];
    in.readFully(bytes);
    return bytes;
  }

  @Override
  public int compareTo(HQueueMessageKey other) {
    int byPartition = Short.compare(partition, other.partition);
    if (byPartition != 0) {
      return byPartition;
    }
    int byTime = Long.compare(timestamp, other.timestamp);
    return byTime != 0 ? byTime : Short.compare(sequence, other.sequence);
  }

  @Override
  public boolean equals(Object other) {
    return other instanceof HQueueMessageKey && compareTo((HQueueMessageKey) other) == 0;
  }

  @Override
  public int hashCode() {
    return (Long.hashCode(timestamp) * 31 + sequence) * 31 + partition;
  }

  /** {@code PARTITION ID TOPIC}. */
  @Override
  public String toString() {
    return partition + " " + getId() + " " + getTopic();
  }

  /** Compares serialized keys. The numbers are never negative, so byte order matches numeric order. */
  public static class Comparator extends WritableComparator {
    public Comparator() {
      super(HQueueMessageKey.class);
    }

    @Override
    public int compare(byte[] left, int leftAt, int leftLength, byte[] right, int rightAt, int rightLength) {
      return compareBytes(left, leftAt, PLACE_BYTES, right, rightAt, PLACE_BYTES);
    }
  }

  static {
    WritableComparator.define(HQueueMessageKey.class, new Comparator());
  }
}
