package com.etao.hadoop.hbase.queue.mapreduce;

import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.MessageID;
import com.etao.hadoop.hbase.queue.SdkInternals;
import com.etao.hadoop.hbase.queue.thrift.generated.TClusterStatus;
import com.etao.hadoop.hbase.queue.thrift.generated.TPartitionStatus;
import com.etao.hadoop.hbase.queue.thrift.generated.TQueueStatus;
import java.io.IOException;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.io.BytesWritable;
import org.apache.hadoop.mapreduce.InputFormat;
import org.apache.hadoop.mapreduce.InputSplit;
import org.apache.hadoop.mapreduce.JobContext;
import org.apache.hadoop.mapreduce.RecordReader;
import org.apache.hadoop.mapreduce.TaskAttemptContext;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Reads a queue, with one split per partition. The end of each split is fixed when the splits are computed, so a job finishes even if
 * new messages keep arriving.
 */
public class HQueueInputFormat extends InputFormat<HQueueMessageKey, BytesWritable> {
  private static final Logger LOG = LoggerFactory.getLogger(HQueueInputFormat.class);

  /** Sets the queue to read and the brokers to connect to (comma-separated host:port). */
  public static void setQueue(Configuration conf, String brokers, String queue) {
    conf.set(HQueueConfiguration.INPUT_CONNECT, brokers);
    conf.setIfUnset(HQueueConfiguration.CONNECT, brokers);
    conf.set(HQueueConfiguration.INPUT_QUEUE, queue);
  }

  /**
   * Limits the input to the range from {@code start} (inclusive) to {@code stop} (exclusive). Each is an id, milliseconds since 1970,
   * an RFC 3339 time, a relative time such as -10m, earliest or latest.
   */
  public static void setRange(Configuration conf, String start, String stop) {
    conf.set(HQueueConfiguration.INPUT_START, start);
    conf.set(HQueueConfiguration.INPUT_STOP, stop);
  }

  /** Limits the input to these topics. */
  public static void setTopics(Configuration conf, String... topics) {
    conf.set(HQueueConfiguration.INPUT_TOPICS, HQueueConfiguration.encodeTopics(topics));
  }

  @Override
  public List<InputSplit> getSplits(JobContext context) throws IOException, InterruptedException {
    Configuration conf = context.getConfiguration();
    String queue = HQueueConfiguration.required(conf, HQueueConfiguration.INPUT_QUEUE);
    Range range = new Range(conf, System.currentTimeMillis());
    // Settings that only the tasks use: better refused here than there.
    HQueueRecordReader.check(conf);
    try (Brokers brokers = new Brokers(conf, HQueueConfiguration.INPUT_CONNECT, queue, () -> { })) {
      String what = "splits of queue " + queue;
      TQueueStatus status = brokers.call(what, client -> allOnline(queue, SdkInternals.status(client)));
      List<String> locations = brokers.call(what, client -> allServed(queue, SdkInternals.dataLocations(client)));
      Set<String> known = addresses(brokers.call(what, SdkInternals::cluster));
      String identity = brokers.call(what, SdkInternals::identity);
      List<InputSplit> splits = new ArrayList<>();
      for (TPartitionStatus partition : status.getPartitions()) {
        splits.add(range.split(queue, partition, Location.of(locations.get(partition.getPartition()), known, identity)));
      }
      LOG.info("{}: {}", what, splits);
      return splits;
    }
  }

  /** A partition that is away would be missing in the result. */
  private static TQueueStatus allOnline(String queue, TQueueStatus status) throws HQueueException {
    for (TPartitionStatus partition : status.getPartitions()) {
      if (!"online".equals(partition.getState())) {
        throw offline(queue, partition.getPartition());
      }
    }
    return status;
  }

  private static List<String> allServed(String queue, List<String> locations) throws HQueueException {
    if (locations.contains("")) {
      throw offline(queue, locations.indexOf(""));
    }
    return locations;
  }

  private static Set<String> addresses(TClusterStatus status) {
    Set<String> addresses = new LinkedHashSet<>();
    status.getBrokers().forEach(broker -> addresses.add(broker.getAddress()));
    return addresses;
  }

  private static HQueueException offline(String queue, int partition) {
    return SdkInternals.offline("partition " + partition + " of queue " + queue + " is offline: a job would miss its messages");
  }

  @Override
  public RecordReader<HQueueMessageKey, BytesWritable> createRecordReader(InputSplit split, TaskAttemptContext context) {
    return new HQueueRecordReader();
  }

  /** What is wanted of each partition. */
  private static final class Range {
    private final String start;
    private final String stop;
    private final long nowMs;

    Range(Configuration conf, long nowMs) throws HQueueRefusedException {
      start = conf.getTrimmed(HQueueConfiguration.INPUT_START, "earliest");
      stop = conf.getTrimmed(HQueueConfiguration.INPUT_STOP, "latest");
      this.nowMs = nowMs;
      MessageID from = start(null);
      MessageID to = stop(null);
      if (!start.equals("latest") && !stop.equals("latest") && from.compareTo(to) >= 0) {
        throw new HQueueRefusedException(HQueueConfiguration.INPUT_START + " (" + start + ") is not before "
            + HQueueConfiguration.INPUT_STOP + " (" + stop + "): the range is empty");
      }
    }

    private MessageID start(MessageID last) throws HQueueRefusedException {
      return Positions.resolve(HQueueConfiguration.INPUT_START, start, nowMs, last);
    }

    private MessageID stop(MessageID last) throws HQueueRefusedException {
      return Positions.resolve(HQueueConfiguration.INPUT_STOP, stop, nowMs, last);
    }

    HQueueInputSplit split(String queue, TPartitionStatus partition, Location at) throws HQueueRefusedException {
      int number = partition.getPartition();
      if (!partition.isSetLastID()) {
        return new HQueueInputSplit(number, at, Ids.FIRST, Ids.FIRST, null, 0);
      }
      MessageID first = Ids.parse(partition.getFirstID());
      MessageID last = Ids.parse(partition.getLastID());
      MessageID end = last.successor();
      MessageID from = start(last);
      MessageID to = Ids.smaller(stop(last), end);
      if (from.equals(Ids.FIRST)) {
        // What expired before the job began is nothing that the job misses.
        from = first;
      } else if (from.compareTo(first) < 0) {
        LOG.warn("queue {} partition {}: the range begins at {}, the oldest message is {}: the task counts the expired messages",
            queue, number, from, first);
      }
      boolean isEmpty = from.compareTo(to) >= 0;
      return new HQueueInputSplit(number, at, from, to, to.equals(end) ? last : null, isEmpty ? 0 : partition.getBytes());
    }
  }
}
