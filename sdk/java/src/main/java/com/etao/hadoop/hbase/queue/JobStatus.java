package com.etao.hadoop.hbase.queue;

import java.time.Instant;
import org.apache.thrift.TException;

/** What has become of a job, or of any other message, as the broker reports it. A value that does not apply is null. */
public final class JobStatus {
  String jobId;
  private String state;
  private String reason;
  private int attempts;
  private String error;
  private String worker;
  private Instant startedAt;
  private Instant finishedAt;
  private Instant dueAt;
  private String subscriber;

  private JobStatus() {}

  /** Returns a status without attempts or times, for a test that has no broker. The reason may be null. */
  public static JobStatus of(String state, String reason) {
    JobStatus status = new JobStatus();
    status.state = state;
    status.reason = reason;
    return status;
  }

  /** One of scheduled, queued, running, retrying, succeeded, dead, skipped and unknown. */
  public String getState() {
    return state;
  }

  /** One word that says more about the state, such as {@code paused} or {@code expires}. Brokers may add values. */
  public String getReason() {
    return reason;
  }

  /** The attempts so far, including one that is running. */
  public int getAttempts() {
    return attempts;
  }

  /** The error of the last failed attempt, unless the job has succeeded since. It needs the monitor grant. */
  public String getError() {
    return error;
  }

  /** The worker or the URL of the latest attempt. It needs the monitor grant. */
  public String getWorker() {
    return worker;
  }

  /** When the latest attempt began. */
  public Instant getStartedAt() {
    return startedAt;
  }

  /** When the job succeeded, became a dead letter or was skipped. */
  public Instant getFinishedAt() {
    return finishedAt;
  }

  /** When a scheduled job, or the next attempt, is due. */
  public Instant getDueAt() {
    return dueAt;
  }

  /** The subscriber that this is about. */
  public String getSubscriber() {
    return subscriber;
  }

  static JobStatus read(Decoder in) throws TException {
    JobStatus status = new JobStatus();
    while (in.nextField()) {
      switch (in.field()) {
        case FieldIds.JOB_STATUS_JOB_ID: status.jobId = in.string(); break;
        case FieldIds.JOB_STATUS_STATE: status.state = in.string(); break;
        case FieldIds.JOB_STATUS_REASON: status.reason = in.string(); break;
        case FieldIds.JOB_STATUS_ATTEMPTS: status.attempts = in.i32(); break;
        case FieldIds.JOB_STATUS_ERROR: status.error = in.string(); break;
        case FieldIds.JOB_STATUS_WORKER: status.worker = in.string(); break;
        case FieldIds.JOB_STATUS_STARTED_AT_MS: status.startedAt = Instant.ofEpochMilli(in.i64()); break;
        case FieldIds.JOB_STATUS_FINISHED_AT_MS: status.finishedAt = Instant.ofEpochMilli(in.i64()); break;
        case FieldIds.JOB_STATUS_DUE_AT_MS: status.dueAt = Instant.ofEpochMilli(in.i64()); break;
        case FieldIds.JOB_STATUS_SUBSCRIBER: status.subscriber = in.string(); break;
        default: in.skip();
      }
    }
    return status;
  }

  @Override
  public String toString() {
    return "JobStatus(" + state + (reason == null ? "" : ": " + reason) + ", attempts " + attempts + ")";
  }
}
