package com.etao.hadoop.hbase.queue.tasks;

import com.etao.hadoop.hbase.queue.Explanation;
import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.JobPut;
import com.etao.hadoop.hbase.queue.Message;
import com.etao.hadoop.hbase.queue.PutOptions.IfPending;
import com.etao.hadoop.hbase.queue.PutResult;
import java.sql.Connection;
import java.time.Duration;
import java.time.Instant;
import java.util.Collections;
import java.util.Map;
import java.util.UUID;

/** One call of a task, from {@link Task#enqueue} or {@link Task#job}. An option that was not set is null. */
public final class Job {
  static final String UNIQUE_HEADER = "hq-unique";
  /** Tells a broker that a job has no key. */
  private static final String INVENTED_KEY_PREFIX = "hq-any-";
  /** Gives equal jobs without a key the same partition and lane. */
  private static final String UNIQUE_KEY_PREFIX = "hq-unique-";

  final Task<?> task;
  final JobOptions options;
  private final String key;
  private final Message message;
  private volatile PutResult receipt;
  private volatile String recordedId;
  private volatile boolean isRecordedDuplicate;

  Job(Task<?> task, byte[] json, JobOptions given) {
    this.task = task;
    options = given.copy();
    options.check(task.policy);
    // A handler may pass on the headers and the key of its own job.
    options.headers.remove(UNIQUE_HEADER);
    if (isUnique() && options.key != null && options.key.startsWith(INVENTED_KEY_PREFIX)) {
      options.key = null;
    }
    String hash = isUnique() ? JobHashes.ofUnique(task.getName(), options.key, json, options.headers) : null;
    if (options.name != null) {
      key = Limits.keyOfNamed(options.name, options.key);
    } else if (options.key != null) {
      key = options.key;
    } else if (hash != null) {
      key = UNIQUE_KEY_PREFIX + hash;
    } else {
      key = INVENTED_KEY_PREFIX + (options.idempotencyKey == null ? UUID.randomUUID() : JobHashes.ofIdempotencyKey(options.idempotencyKey));
    }
    Message built = new Message(task.getName(), options.idempotencyKey == null ? json : JsonTokens.sortMembers(json));
    for (Map.Entry<String, String> header : options.headers.entrySet()) {
      built = built.withHeader(header.getKey(), header.getValue());
    }
    if (hash != null) {
      built = built.withHeader(UNIQUE_HEADER, hash);
    }
    message = built.withKey(key);
  }

  JobPut toPut() {
    boolean hasRandomKey = options.key == null && options.name == null && options.idempotencyKey == null && !isUnique();
    return new JobPut(message, options.toPutOptions(), hasRandomKey);
  }

  /** The name of its task. */
  public String getTask() {
    return task.getName();
  }

  /** The message as it was put. Its text is the argument in JSON. */
  public Message getMessage() {
    return message;
  }

  /** The key that was given, or else the job's name, or else an invented one that starts with {@code hq-unique-} or {@code hq-any-}. */
  public String getKey() {
    return key;
  }

  /** The headers from {@link JobOptions#setHeader}, without those that the SDK adds to the message. Never null. */
  public Map<String, String> getHeaders() {
    return Collections.unmodifiableMap(options.headers);
  }

  /** Whether the job is {@link JobOptions#setUnique unique}, by its own option or by its task's policy. */
  public boolean isUnique() {
    return options.isUnique(task.policy);
  }

  /** See {@link JobOptions#setName}. */
  public String getName() {
    return options.name;
  }

  /** See {@link JobOptions#setIfPending}. */
  public IfPending getIfPending() {
    return options.ifPending;
  }

  /** See {@link JobOptions#setDelay}. */
  public Duration getDelay() {
    return options.delay;
  }

  /** See {@link JobOptions#setDeliverAt}. */
  public Instant getDeliverAt() {
    return options.deliverAt;
  }

  /** See {@link JobOptions#setCron}. */
  public String getCron() {
    return options.cron;
  }

  /** See {@link JobOptions#setTimeZone}. */
  public String getTimeZone() {
    return options.timeZone;
  }

  /** See {@link JobOptions#setEvery}. */
  public Duration getEvery() {
    return options.every;
  }

  /** See {@link JobOptions#setIdempotencyKey}. */
  public String getIdempotencyKey() {
    return options.idempotencyKey;
  }

  /** See {@link JobOptions#setTransaction}. */
  public Connection getTransaction() {
    return options.transaction;
  }

  /**
   * The broker's answer, with the id or handle. Null for a job that is recorded, in a transaction or not yet enqueued. If a reply was lost,
   * {@code isDuplicate} and {@code isReplaced} may refer to an earlier try of the same enqueue.
   */
  public PutResult getReceipt() {
    return receipt;
  }

  void setReceipt(PutResult receipt) {
    this.receipt = receipt;
  }

  /**
   * The id for {@link Tasks#status} and {@link Tasks#cancelJob}. It is null for a job that is in a transaction or not yet enqueued, and a
   * placeholder for a recorded one.
   */
  public String jobId() {
    return receipt == null ? recordedId : receipt.jobId();
  }

  /** Returns {@link #jobId}. This getter makes the id a part of the job's JSON. */
  public String getJobId() {
    return jobId();
  }

  /** Whether the receipt is {@link PutResult#isDuplicate a duplicate}, or a recording had already seen the idempotency key. */
  public boolean isDuplicate() {
    return receipt == null ? isRecordedDuplicate : receipt.isDuplicate();
  }

  void setRecorded(String id, boolean isDuplicate) {
    receipt = null;
    recordedId = id;
    isRecordedDuplicate = isDuplicate;
  }

  /** Asks the broker what has happened to the job. It needs the monitor or consume grant. */
  public Explanation explain() throws HQueueException {
    if (receipt == null) {
      throw new IllegalStateException("a job that is recorded, in a transaction or not yet enqueued cannot be explained");
    }
    return task.tasks.queue.open().explain(receipt);
  }

  @Override
  public String toString() {
    String id = jobId();
    return "Job(" + getTask() + ", key " + key + (options.name == null ? "" : ", name " + options.name) + (id == null ? "" : ", job " + id) + ")";
  }
}
