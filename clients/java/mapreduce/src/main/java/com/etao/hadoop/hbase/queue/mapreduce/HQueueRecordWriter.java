package com.etao.hadoop.hbase.queue.mapreduce;

import com.etao.hadoop.hbase.queue.HQueue;
import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.Message;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.io.BinaryComparable;
import org.apache.hadoop.io.NullWritable;
import org.apache.hadoop.io.Writable;
import org.apache.hadoop.mapreduce.RecordWriter;
import org.apache.hadoop.mapreduce.TaskAttemptContext;

/** Puts records in batches. Each batch is acknowledged before the next one is sent. */
public class HQueueRecordWriter extends RecordWriter<Writable, Writable> {
  /** A random one, chosen by the broker. */
  private static final short ANY_PARTITION = -1;
  /** So many batches' bytes wait at most, over all partitions. */
  private static final int WAITING_BATCHES = 16;
  private static final String KEY_HEADER = "hq-key";
  /** Bytes that Thrift adds to a message with headers, and to each header. */
  private static final int MESSAGE_OVERHEAD = 24;
  private static final int HEADER_OVERHEAD = 8;

  private final TaskAttemptContext context;
  private final String queue;
  private final String usualTopic;
  private final boolean keepsPartition;
  private final boolean isKeyed;
  private final int batchMessages;
  private final int batchBytes;
  private final Brokers brokers;
  private final Map<Short, Batch> batches = new HashMap<>();
  private long waitingBytes;
  /** Of the queue; 0 until a keyed message needs it. */
  private int partitions;

  private static final class Batch {
    final List<Message> messages = new ArrayList<>();
    long bytes;
  }

  /** Refuses settings that cannot be. */
  static void check(Configuration conf) throws HQueueRefusedException {
    HQueueConfiguration.oneOf(conf, HQueueConfiguration.OUTPUT_PARTITION, "random", "same", "key");
    HQueueConfiguration.number(conf, HQueueConfiguration.OUTPUT_BATCH, 1000, 100_000);
    HQueueConfiguration.number(conf, HQueueConfiguration.OUTPUT_BATCH_BYTES, 1 << 20, HQueueConfiguration.MAX_BATCH_BYTES);
  }

  HQueueRecordWriter(TaskAttemptContext context) throws IOException {
    Configuration conf = context.getConfiguration();
    this.context = context;
    queue = HQueueConfiguration.required(conf, HQueueConfiguration.OUTPUT_QUEUE);
    usualTopic = conf.get(HQueueConfiguration.OUTPUT_TOPIC, "");
    String partitioning = HQueueConfiguration.oneOf(conf, HQueueConfiguration.OUTPUT_PARTITION, "random", "same", "key");
    keepsPartition = partitioning.equals("same");
    isKeyed = partitioning.equals("key");
    batchMessages = HQueueConfiguration.number(conf, HQueueConfiguration.OUTPUT_BATCH, 1000, 100_000);
    batchBytes =
        HQueueConfiguration.number(conf, HQueueConfiguration.OUTPUT_BATCH_BYTES, 1 << 20, HQueueConfiguration.MAX_BATCH_BYTES);
    brokers = new Brokers(conf, HQueueConfiguration.OUTPUT_CONNECT, queue, context);
  }

  @Override
  public void write(Writable key, Writable value) throws IOException, InterruptedException {
    Message message = new Message(topic(key), bytes("value", value));
    short partition = ANY_PARTITION;
    if (key instanceof HQueueMessageKey) {
      for (Map.Entry<String, byte[]> header : ((HQueueMessageKey) key).getHeaders().entrySet()) {
        message = message.withHeader(header.getKey(), header.getValue());
      }
      partition = keepsPartition ? (short) ((HQueueMessageKey) key).getPartition() : ANY_PARTITION;
    } else if (keepsPartition) {
      throw new HQueueRefusedException(HQueueConfiguration.OUTPUT_PARTITION + " is same: the key has to be an HQueueMessageKey, it is a "
          + key.getClass().getName());
    } else if (isKeyed && key != null && !(key instanceof NullWritable)) {
      message = message.withKey(bytes("key", key));
    }
    if (isKeyed && message.getHeaders().containsKey(KEY_HEADER)) {
      partition = partitionOf(message.getHeaders().get(KEY_HEADER));
    }
    long length = encodedLength(message);
    Batch batch = batches.computeIfAbsent(partition, none -> new Batch());
    if (!batch.messages.isEmpty() && (batch.messages.size() >= batchMessages || batch.bytes + length > batchBytes)) {
      put(partition, batch);
    }
    batch.messages.add(message);
    batch.bytes += length;
    waitingBytes += length;
    if (waitingBytes > (long) WAITING_BATCHES * batchBytes) {
      putAll();
    }
  }

  private static long encodedLength(Message message) {
    long length = MESSAGE_OVERHEAD + message.getValue().length + message.getTopic().length;
    for (Map.Entry<String, byte[]> header : message.getHeaders().entrySet()) {
      length += HEADER_OVERHEAD + header.getKey().getBytes(StandardCharsets.UTF_8).length + header.getValue().length;
    }
    return length;
  }

  private short partitionOf(byte[] key) throws IOException, InterruptedException {
    if (partitions == 0) {
      partitions = brokers.call("output into queue " + queue, HQueue::getPartitionCount);
    }
    return HQueue.partitionOf(key, partitions);
  }

  private byte[] topic(Writable key) throws HQueueRefusedException {
    if (key instanceof HQueueMessageKey) {
      return ((HQueueMessageKey) key).getTopicBytes();
    }
    if (!isKeyed && key != null && !(key instanceof NullWritable)) {
      return bytes("key (the topic)", key);
    }
    if (usualTopic.isEmpty()) {
      String reason = isKeyed ? HQueueConfiguration.OUTPUT_PARTITION + " is key" : "the key is a NullWritable";
      throw new HQueueRefusedException(reason + ", and " + HQueueConfiguration.OUTPUT_TOPIC + " is not set");
    }
    return usualTopic.getBytes(StandardCharsets.UTF_8);
  }

  /** A copy: the caller uses its objects again. */
  private static byte[] bytes(String what, Writable from) throws HQueueRefusedException {
    if (from instanceof BinaryComparable) {
      BinaryComparable bytes = (BinaryComparable) from;
      return Arrays.copyOf(bytes.getBytes(), bytes.getLength());
    }
    throw new HQueueRefusedException("the " + what + " has to be a Text or a BytesWritable, it is a " + from.getClass().getName());
  }

  private void put(short partition, Batch batch) throws IOException, InterruptedException {
    int count = batch.messages.size();
    if (count > 0) {
      Put put = new Put(partition, batch.messages);
      brokers.call("putting " + count + " messages into queue " + queue, put);
      context.getCounter(HQueueCounter.MESSAGES_PUT).increment(count);
      context.getCounter(HQueueCounter.BYTES_PUT).increment(batch.messages.stream().mapToLong(m -> m.getValue().length).sum());
    }
    waitingBytes -= batch.bytes;
    batch.messages.clear();
    batch.bytes = 0;
  }

  private void putAll() throws IOException, InterruptedException {
    for (Map.Entry<Short, Batch> batch : batches.entrySet()) {
      put(batch.getKey(), batch.getValue());
    }
  }

  /** A put, again if it fails. */
  private final class Put implements Brokers.Call<Void> {
    private final short partition;
    private final List<Message> messages;
    /** An earlier try may have put them: no answer came. */
    private boolean isDoubtful;

    Put(short partition, List<Message> messages) {
      this.partition = partition;
      this.messages = messages;
    }

    @Override
    public Void on(HQueue client) throws HQueueException {
      if (isDoubtful) {
        context.getCounter(HQueueCounter.MESSAGES_PUT_AGAIN).increment(messages.size());
      }
      try {
        client.put(partition, messages);
      } catch (HQueueException error) {
        isDoubtful = error.getCode() == Code.CONNECTION_LOST || error.getCode() == Code.TIMEOUT || error.getCode() == Code.FAILED;
        throw error;
      }
      return null;
    }
  }

  @Override
  public void close(TaskAttemptContext context) throws IOException, InterruptedException {
    try {
      putAll();
    } finally {
      brokers.close();
    }
  }
}
