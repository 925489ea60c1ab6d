package com.etao.hadoop.hbase.queue.tasks;

import com.etao.hadoop.hbase.queue.Explanation;
import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.Message;
import com.etao.hadoop.hbase.queue.PutOptions.IfPending;
import com.etao.hadoop.hbase.queue.PutResult;
import java.time.Duration;
import java.time.Instant;
import java.util.Map;
import java.util.UUID;

/** A job that has been enqueued or {@link Tasks#record recorded}. An option that was not set is null. */
public final class Job {
  /** Tells a broker that a job has no key. One before 0.1.4 runs such jobs in parallel only because their keys differ. */
  private static final String INVENTED_KEY_PREFIX = "hq-any-";

  final Task<?> task;
  final JobOptions options;
  private final String key;
  private final Message message;
  private volatile PutResult receipt;

  Job(Task<?> task, byte[] json, JobOptions given) {
    this.task = task;
    options = given.copy();
    options.check();
    if (options.name != null) {
      key = Limits.keyOfNamed(options.name, options.key);
    } else {
      key = options.key != null ? options.key : INVENTED_KEY_PREFIX + UUID.randomUUID();
    }
    Message built = new Message(task.getName(), json);
    for (Map.Entry<String, String> header : options.headers.entrySet()) {
      built = built.withHeader(header.getKey(), header.getValue());
    }
    message = built.withKey(key);
  }

  /** The name of its task. */
  public String getTask() {
    return task.getName();
  }

  /** The message as it was put. Its text is the argument in JSON. */
  public Message getMessage() {
    return message;
  }

  /** The key that was given, or else the job's name, or else a random one that starts with {@code hq-any-}. */
  public String getKey() {
    return key;
  }

  public String getName() {
    return options.name;
  }

  public IfPending getIfPending() {
    return options.ifPending;
  }

  public Duration getDelay() {
    return options.delay;
  }

  public Instant getDeliverAt() {
    return options.deliverAt;
  }

  public String getCron() {
    return options.cron;
  }

  public String getTimeZone() {
    return options.timeZone;
  }

  public Duration getEvery() {
    return options.every;
  }

  /**
   * The broker's answer, with the id or handle. Null for a recorded job. If a reply was lost, {@code isDuplicate} and {@code isReplaced}
   * may refer to an earlier try of the same enqueue.
   */
  public PutResult getReceipt() {
    return receipt;
  }

  void setReceipt(PutResult receipt) {
    this.receipt = receipt;
  }

  /** Asks the broker what has happened to the job. It needs the monitor or consume grant. */
  public Explanation explain() throws HQueueException {
    if (receipt == null) {
      throw new IllegalStateException("a recorded job cannot be explained");
    }
    return task.tasks.queue.open().explain(receipt);
  }

  @Override
  public String toString() {
    return "Job(" + getTask() + ", key " + key + (options.name == null ? "" : ", name " + options.name) + ")";
  }
}
