package com.etao.hadoop.hbase.queue.mapreduce;

import com.etao.hadoop.hbase.queue.SdkInternals;
import com.etao.hadoop.hbase.queue.thrift.generated.TQueueDescription;
import java.io.IOException;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.io.Writable;
import org.apache.hadoop.mapreduce.JobContext;
import org.apache.hadoop.mapreduce.MRJobConfig;
import org.apache.hadoop.mapreduce.OutputCommitter;
import org.apache.hadoop.mapreduce.OutputFormat;
import org.apache.hadoop.mapreduce.RecordWriter;
import org.apache.hadoop.mapreduce.TaskAttemptContext;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Writes records to a queue. The key gives the topic: a Text, a BytesWritable, an HQueueMessageKey (whose headers are copied), or a
 * NullWritable for the configured topic. With hqueue.output.partition=key, a Text or BytesWritable key is the message key instead.
 * The value is a Text or a BytesWritable.
 *
 * <p>Everything that a task wrote is acknowledged before the task commits. Puts are not rolled back: the output of a failed attempt
 * stays in the queue, and the next attempt puts it again.
 */
public class HQueueOutputFormat extends OutputFormat<Writable, Writable> {
  private static final Logger LOG = LoggerFactory.getLogger(HQueueOutputFormat.class);

  /** Sets the output queue and its brokers (comma-separated host:port). Disables speculative execution, which would put duplicates. */
  public static void setQueue(Configuration conf, String brokers, String queue) {
    conf.set(HQueueConfiguration.OUTPUT_CONNECT, brokers);
    conf.setIfUnset(HQueueConfiguration.CONNECT, brokers);
    conf.set(HQueueConfiguration.OUTPUT_QUEUE, queue);
    conf.setBoolean(MRJobConfig.MAP_SPECULATIVE, false);
    conf.setBoolean(MRJobConfig.REDUCE_SPECULATIVE, false);
  }

  @Override
  public void checkOutputSpecs(JobContext context) throws IOException, InterruptedException {
    Configuration conf = context.getConfiguration();
    String queue = HQueueConfiguration.required(conf, HQueueConfiguration.OUTPUT_QUEUE);
    HQueueRecordWriter.check(conf);
    try (Brokers brokers = new Brokers(conf, HQueueConfiguration.OUTPUT_CONNECT, queue, () -> { })) {
      TQueueDescription found = brokers.call("output into queue " + queue, SdkInternals::describe);
      if (!"enabled".equals(found.getState())) {
        throw new HQueueRefusedException("output into queue " + queue + ": it is " + found.getState() + " and takes no messages");
      }
    }
    if (conf.getBoolean(MRJobConfig.MAP_SPECULATIVE, true) || conf.getBoolean(MRJobConfig.REDUCE_SPECULATIVE, true)) {
      LOG.warn("{} or {} is on: speculative attempts put duplicates into queue {}", MRJobConfig.MAP_SPECULATIVE,
          MRJobConfig.REDUCE_SPECULATIVE, queue);
    }
  }

  @Override
  public RecordWriter<Writable, Writable> getRecordWriter(TaskAttemptContext context) throws IOException {
    return new HQueueRecordWriter(context);
  }

  /** A no-op committer: the writer is closed, and all its puts are acknowledged, before the task commits. */
  @Override
  public OutputCommitter getOutputCommitter(TaskAttemptContext context) {
    return new OutputCommitter() {
      @Override
      public void setupJob(JobContext job) {}

      @Override
      public void setupTask(TaskAttemptContext task) {}

      @Override
      public boolean needsTaskCommit(TaskAttemptContext task) {
        return false;
      }

      @Override
      public void commitTask(TaskAttemptContext task) {}

      @Override
      public void abortTask(TaskAttemptContext task) {}
    };
  }
}
