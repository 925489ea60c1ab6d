package com.etao.hadoop.hbase.queue.mapreduce;

import com.etao.hadoop.hbase.queue.HQueue;
import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.Message;
import com.etao.hadoop.hbase.queue.MessageID;
import com.etao.hadoop.hbase.queue.PartitionScanner;
import com.etao.hadoop.hbase.queue.Scan;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.Collections;
import java.util.Iterator;
import java.util.List;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.io.BytesWritable;
import org.apache.hadoop.mapreduce.InputSplit;
import org.apache.hadoop.mapreduce.RecordReader;
import org.apache.hadoop.mapreduce.TaskAttemptContext;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Reads one partition through a scanner. If the broker fails, the scanner is reopened on the next broker, after the last message
 * received. The key and value objects are reused for every message.
 */
public class HQueueRecordReader extends RecordReader<HQueueMessageKey, BytesWritable> {
  private static final Logger LOG = LoggerFactory.getLogger(HQueueRecordReader.class);

  private final HQueueMessageKey key = new HQueueMessageKey();
  private final BytesWritable value = new BytesWritable();

  private TaskAttemptContext context;
  private HQueueInputSplit split;
  private String queue;
  private List<ByteBuffer> topics;
  private int batch;
  private boolean failsOnMissing;
  private Brokers brokers;

  /** The scanner, while it is open. */
  private PartitionScanner scanner;
  private boolean wasLost;
  /** What the open scanner has reported so far. */
  private long reportedExpired;
  private long reportedDamaged;
  /** What all scanners have reported. */
  private long missing;

  private Iterator<Message> messages = Collections.emptyIterator();
  /** The last message that came. */
  private MessageID last;
  private boolean isAtEnd;

  /** Refuses settings that cannot be. */
  static void check(Configuration conf) throws HQueueRefusedException {
    HQueueConfiguration.topics(conf);
    HQueueConfiguration.number(conf, HQueueConfiguration.INPUT_BATCH, 1000, 1_000_000);
    HQueueConfiguration.oneOf(conf, HQueueConfiguration.INPUT_ON_MISSING, "count", "fail");
  }

  @Override
  public void initialize(InputSplit split, TaskAttemptContext context) throws IOException {
    Configuration conf = context.getConfiguration();
    this.context = context;
    this.split = (HQueueInputSplit) split;
    queue = HQueueConfiguration.required(conf, HQueueConfiguration.INPUT_QUEUE);
    topics = HQueueConfiguration.topics(conf);
    batch = HQueueConfiguration.number(conf, HQueueConfiguration.INPUT_BATCH, 1000, 1_000_000);
    failsOnMissing = HQueueConfiguration.oneOf(conf, HQueueConfiguration.INPUT_ON_MISSING, "count", "fail").equals("fail");
    brokers = new Brokers(conf, HQueueConfiguration.INPUT_CONNECT, queue, context);
    brokers.prefer(this.split.getBroker(), this.split.identity());
    isAtEnd = this.split.isEmpty();
  }

  @Override
  public boolean nextKeyValue() throws IOException, InterruptedException {
    while (!messages.hasNext()) {
      if (isAtEnd) {
        return false;
      }
      readBatch();
    }
    Message message = messages.next();
    key.set(split.getPartition(), message);
    value.set(message.getValue(), 0, message.getValue().length);
    return true;
  }

  private void readBatch() throws IOException, InterruptedException {
    MessageID before = last;
    List<Message> came = brokers.call(where(), this::exchange);
    note(before);
    if (came.isEmpty()) {
      checkEnd();
      isAtEnd = true;
      return;
    }
    long bytes = 0;
    for (Message message : came) {
      bytes += message.getValue().length;
    }
    last = came.get(came.size() - 1).getId();
    context.getCounter(HQueueCounter.MESSAGES_READ).increment(came.size());
    context.getCounter(HQueueCounter.BYTES_READ).increment(bytes);
    messages = came.iterator();
  }

  private String where() {
    return "reading queue " + queue + " partition " + split.getPartition();
  }

  /** After a failure, such as a scanner that was not used for 60 s, the next call opens a new one. */
  private List<Message> exchange(HQueue client) throws HQueueException {
    if (scanner == null) {
      Scan scan = new Scan(last == null ? split.start() : last.successor(), split.stop()).setBatchSize(batch);
      topics.forEach(topic -> scan.addTopic(topic.array()));
      scanner = client.getPartitionScanner((short) split.getPartition(), scan);
      reportedExpired = 0;
      reportedDamaged = 0;
    }
    try {
      List<Message> came = scanner.nextBatch();
      if (wasLost) {
        context.getCounter(HQueueCounter.REOPENED_SCANNERS).increment(1);
        LOG.info("{}: resumed after {}", where(), last == null ? "the start" : last);
      }
      wasLost = false;
      return came;
    } catch (HQueueException error) {
      wasLost = last != null;
      scanner = null;
      throw error;
    }
  }

  /** Counts and reports what was passed over since the last batch. */
  private void note(MessageID before) throws IOException {
    long expired = scanner.getExpired() - reportedExpired;
    long damaged = scanner.getDamaged() - reportedDamaged;
    reportedExpired += expired;
    reportedDamaged += damaged;
    if (expired + damaged == 0) {
      return;
    }
    missing += expired + damaged;
    context.getCounter(HQueueCounter.EXPIRED_MESSAGES).increment(expired);
    context.getCounter(HQueueCounter.DAMAGED_MESSAGES).increment(damaged);
    String what = where() + ": after " + (before == null ? "the start, " + split.getStart() : before) + ", " + expired
        + " messages expired before they were read and " + damaged + " are damaged on the broker's disk";
    LOG.warn(what);
    context.setStatus(what);
    if (failsOnMissing) {
      throw new HQueueRefusedException(what + " (" + HQueueConfiguration.INPUT_ON_MISSING + " is fail)");
    }
  }

  /** The range's last message was there when the splits were made: it was read, or it is known why not. */
  private void checkEnd() throws IOException {
    boolean isLastThere = last != null && split.last() != null && last.compareTo(split.last()) >= 0;
    if (split.last() != null && !isLastThere && missing == 0 && topics.isEmpty()) {
      throw new HQueueRefusedException(where() + ": its messages up to " + split.last() + " existed when the splits were computed,"
          + " now they end at " + (last == null ? "the start" : last)
          + ", and the broker reports none as expired or damaged: was the queue truncated, or recreated?");
    }
  }

  @Override
  public HQueueMessageKey getCurrentKey() {
    return key;
  }

  @Override
  public BytesWritable getCurrentValue() {
    return value;
  }

  /** Estimates progress from the message timestamps. */
  @Override
  public float getProgress() {
    if (isAtEnd) {
      return 1;
    }
    long start = split.start().getTimestamp();
    long length = split.stop().getTimestamp() - start;
    return last == null || length <= 0 ? 0 : Math.min(1, (float) (last.getTimestamp() - start) / length);
  }

  @Override
  public void close() {
    if (scanner != null) {
      scanner.close();
    }
    if (brokers != null) {
      brokers.close();
    }
  }
}
