package com.etao.hadoop.hbase.queue.tasks;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.etao.hadoop.hbase.queue.Explanation;
import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.JobPut;
import com.etao.hadoop.hbase.queue.Message;
import com.etao.hadoop.hbase.queue.PutOptions.IfPending;
import com.etao.hadoop.hbase.queue.PutResult;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.sql.Connection;
import java.time.Duration;
import java.time.Instant;
import java.util.Map;
import java.util.UUID;

/** One call of a task, from {@link Task#enqueue} or {@link Task#job}. An option that was not set is null. */
public final class Job {
  /** Tells a broker that a job has no key. */
  private static final String INVENTED_KEY_PREFIX = "hq-any-";
  /** Every SDK derives the same key from an idempotency key. */
  private static final int DIGEST_BYTES = 16;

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
    options.check();
    if (options.name != null) {
      key = Limits.keyOfNamed(options.name, options.key);
    } else if (options.key != null) {
      key = options.key;
    } else {
      key = INVENTED_KEY_PREFIX + (options.idempotencyKey == null ? UUID.randomUUID() : digest(options.idempotencyKey));
    }
    Message built = new Message(task.getName(), options.idempotencyKey == null ? json : JsonTokens.sortMembers(json));
    for (Map.Entry<String, String> header : options.headers.entrySet()) {
      built = built.withHeader(header.getKey(), header.getValue());
    }
    message = built.withKey(key);
  }

  private static String digest(String text) {
    byte[] hash;
    try {
      hash = MessageDigest.getInstance("SHA-256").digest(text.getBytes(UTF_8));
    } catch (NoSuchAlgorithmException error) {
      throw new IllegalStateException("every JVM must have SHA-256", error);
    }
    StringBuilder hex = new StringBuilder();
    for (int index = 0; index < DIGEST_BYTES; index++) {
      hex.append(Character.forDigit((hash[index] >> 4) & 0xf, 16));
      hex.append(Character.forDigit(hash[index] & 0xf, 16));
    }
    return hex.toString();
  }

  JobPut toPut() {
    return new JobPut(message, options.toPutOptions(), options.key == null && options.name == null && options.idempotencyKey == null);
  }

  /** The name of its task. */
  public String getTask() {
    return task.getName();
  }

  /** The message as it was put. Its text is the argument in JSON. */
  public Message getMessage() {
    return message;
  }

  /** The key that was given, or else the job's name, or else an invented one that starts with {@code hq-any-}. */
  public String getKey() {
    return key;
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
