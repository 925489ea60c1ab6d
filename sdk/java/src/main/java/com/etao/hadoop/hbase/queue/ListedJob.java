package com.etao.hadoop.hbase.queue;

import java.time.Instant;
import org.apache.thrift.TException;

/** A job in a list. The broker cuts its texts to 256 bytes. */
public final class ListedJob {
  private JobStatus status;
  private String task;
  private String key;
  private String arguments;
  private Instant queuedAt;

  private ListedJob() {}

  /** The id by which the job is retried, cancelled or awaited. */
  public String getJobId() {
    return status.jobId;
  }

  /** The name of its task. */
  public String getTask() {
    return task;
  }

  /** Null if the job has no key, or the caller may not see it. */
  public String getKey() {
    return key;
  }

  /** The argument's JSON as text for display, which may be cut short. Null if the caller may not see it. */
  public String getArguments() {
    return arguments;
  }

  /** When the job entered its partition. Null for a scheduled job. */
  public Instant getQueuedAt() {
    return queuedAt;
  }

  /** Its status when it was listed. */
  public JobStatus getStatus() {
    return status;
  }

  static ListedJob read(Decoder in) throws TException {
    ListedJob job = new ListedJob();
    while (in.nextField()) {
      switch (in.field()) {
        case FieldIds.LISTED_JOB_STATUS: job.status = JobStatus.read(in); break;
        case FieldIds.LISTED_JOB_TASK: job.task = in.string(); break;
        case FieldIds.LISTED_JOB_KEY: job.key = in.string(); break;
        case FieldIds.LISTED_JOB_ARGUMENTS: job.arguments = in.string(); break;
        case FieldIds.LISTED_JOB_QUEUED_AT_MS: job.queuedAt = Instant.ofEpochMilli(in.i64()); break;
        default: in.skip();
      }
    }
    return job;
  }

  @Override
  public String toString() {
    return "ListedJob(" + task + ", job " + getJobId() + ", " + status.getState() + ")";
  }
}
