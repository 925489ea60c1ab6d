package com.etao.hadoop.hbase.queue;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Objects;
import org.apache.thrift.TException;
import org.apache.thrift.protocol.TProtocolException;

/** A message. It copies the arrays that it is given. Do not modify the ones that it returns. Text is encoded as UTF-8. */
public final class Message {
  private static final String KEY_HEADER = "hq-key";

  private final byte[] topic;
  private final byte[] value;
  private final Map<String, byte[]> headers;
  private final short partition;
  private final MessageID id;
  private int attempt = 1;
  private JobState job;

  /** A topic has 1 to 255 bytes. */
  public Message(byte[] topic, byte[] value) {
    this(topic.clone(), value.clone(), Collections.emptyMap(), PutOptions.ANY_PARTITION, null);
  }

  /** Creates a message whose topic is text. */
  public Message(String topic, byte[] value) {
    this(topic.getBytes(UTF_8), value);
  }

  /** Creates a message whose topic and value are text. */
  public Message(String topic, String value) {
    this(topic, value.getBytes(UTF_8));
  }

  private Message(byte[] topic, byte[] value, Map<String, byte[]> headers, short partition, MessageID id) {
    this.topic = topic;
    this.value = value;
    this.headers = headers;
    this.partition = partition;
    this.id = id;
  }

  /** Returns a copy with a key. Messages with the same key go to the same partition. An empty key counts as none. */
  public Message withKey(byte[] key) {
    return withHeader(KEY_HEADER, key);
  }

  /** Like {@link #withKey(byte[])}, with text. */
  public Message withKey(String key) {
    return withKey(key.getBytes(UTF_8));
  }

  /** Returns a copy with this header added or replaced. */
  public Message withHeader(String name, byte[] content) {
    Map<String, byte[]> more = new LinkedHashMap<>(headers);
    more.put(Objects.requireNonNull(name, "name"), content.clone());
    return new Message(topic, value, more, partition, id);
  }

  /** Like {@link #withHeader(String, byte[])}, with text. */
  public Message withHeader(String name, String content) {
    return withHeader(name, content.getBytes(UTF_8));
  }

  /** The topic, by which subscribers select messages. For a job, it is the task's name. */
  public byte[] getTopic() {
    return topic;
  }

  /** The content of the message. */
  public byte[] getValue() {
    return value;
  }

  /** The value, decoded as UTF-8. */
  public String getText() {
    return new String(value, UTF_8);
  }

  /** The key, or null if there is none. */
  public byte[] getKey() {
    byte[] key = headers.get(KEY_HEADER);
    return key == null || key.length == 0 ? null : key;
  }

  /** The headers, never null. The key is among them as {@code hq-key}. */
  public Map<String, byte[]> getHeaders() {
    return Collections.unmodifiableMap(headers);
  }

  /** The partition of a received message, otherwise -1. */
  public short getPartition() {
    return partition;
  }

  /** The id of a received message, otherwise null. */
  public MessageID getId() {
    return id;
  }

  /** The {@link PutResult#jobId job id} of a received message, also if it was delayed, otherwise null. */
  public String jobId() {
    return JobIds.ofMessage(this);
  }

  /** Which attempt to deliver this message to a listener this is, from 1. */
  public int getAttempt() {
    return attempt;
  }

  /**
   * Whether the job becomes a dead letter if this attempt fails or times out. It is always false outside the handler of a task.
   * A job can also end without such a run, for example if it is rejected or cancelled.
   */
  public boolean isLastAttempt() {
    return job != null && job.isLastAttempt;
  }

  /** For unit tests: returns a copy that a handler sees as this attempt. */
  public Message withAttempt(int number, boolean isLast) {
    Message copy = new Message(topic, value, headers, partition, id);
    copy.attempt = number;
    copy.job = new JobState();
    copy.job.isLastAttempt = isLast;
    return copy;
  }

  /**
   * Whether this message may have run before, for example on a worker that crashed, which need not count as an attempt. It can be true for
   * a first run, and always is for a message that was not pushed.
   */
  public boolean mayHaveRun() {
    return job == null || job.mayHaveRun;
  }

  /** Whether this job was given up while its listener ran, for example after {@code max-run-time}. It may be running elsewhere. */
  public boolean isAbandoned() {
    return job != null && job.isAbandoned;
  }

  /** Whether the subscriber began to drain while the listener ran. A long job can throw {@link BusyException} to leave it to another worker. */
  public boolean isStopping() {
    return job != null && job.isStopping;
  }

  void setJob(JobState job) {
    this.job = job;
  }

  void setAttempt(int attempt) {
    this.attempt = attempt;
  }

  /** An upper bound of the encoded size. */
  long size() {
    long size = 24L + topic.length + value.length;
    for (Map.Entry<String, byte[]> header : headers.entrySet()) {
      size += 8 + 3L * header.getKey().length() + header.getValue().length;
    }
    return size;
  }

  Encoder.Fields fields() {
    return out -> {
      out.binary(FieldIds.MESSAGE_TOPIC, topic).binary(FieldIds.MESSAGE_VALUE, value);
      if (!headers.isEmpty()) {
        out.mapByName(FieldIds.MESSAGE_HEADERS, headers);
      }
    };
  }

  static Message read(Decoder in) throws TException {
    MessageID id = null;
    short partition = PutOptions.ANY_PARTITION;
    byte[] topic = null;
    byte[] value = null;
    Map<String, byte[]> headers = Collections.emptyMap();
    while (in.nextField()) {
      switch (in.field()) {
        case FieldIds.MESSAGE_ID: id = MessageID.read(in); break;
        case FieldIds.MESSAGE_PARTITION_ID: partition = in.i16(); break;
        case FieldIds.MESSAGE_TOPIC: topic = in.binary(); break;
        case FieldIds.MESSAGE_VALUE: value = in.binary(); break;
        case FieldIds.MESSAGE_HEADERS: headers = in.mapByName(); break;
        default: in.skip();
      }
    }
    if (id == null || topic == null || value == null) {
      throw new TProtocolException("a message lacks its id, topic or value");
    }
    return new Message(topic, value, headers, partition, id);
  }

  @Override
  public String toString() {
    String place = id == null ? "" : "partition " + partition + ", id " + id + ", ";
    return "Message(" + place + "topic " + new String(topic, UTF_8) + ", " + value.length + " bytes)";
  }
}
