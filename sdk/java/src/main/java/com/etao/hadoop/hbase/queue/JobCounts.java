package com.etao.hadoop.hbase.queue;

import java.util.OptionalLong;
import org.apache.thrift.TException;

/** How many jobs are in each {@link JobStatus#getState state}, of one task or of all. */
public final class JobCounts {
  private Long scheduled;
  private long queued;
  private long running;
  private long retrying;
  private long dead;
  private boolean isPaused;

  private JobCounts() {}

  /**
   * The counts of a recording. It is public only because the task layer is another package.
   *
   * @hidden
   */
  public static JobCounts zero(boolean isOfOneTask) {
    JobCounts counts = new JobCounts();
    counts.scheduled = isOfOneTask ? null : 0L;
    return counts;
  }

  /** The delayed jobs, without schedules. Empty for one task, because they are not counted by task. */
  public OptionalLong getScheduled() {
    return scheduled == null ? OptionalLong.empty() : OptionalLong.of(scheduled);
  }

  /** The jobs that are due and have not started. */
  public long getQueued() {
    return queued;
  }

  /** The jobs that a worker is running. */
  public long getRunning() {
    return running;
  }

  /** The jobs that wait for another attempt. */
  public long getRetrying() {
    return retrying;
  }

  /** The jobs that have failed for good. */
  public long getDead() {
    return dead;
  }

  /** Whether all tasks are paused, or the one that was counted. */
  public boolean isPaused() {
    return isPaused;
  }

  static JobCounts read(Decoder in) throws TException {
    JobCounts counts = new JobCounts();
    while (in.nextField()) {
      switch (in.field()) {
        case FieldIds.JOB_COUNTS_SCHEDULED: counts.scheduled = in.i64(); break;
        case FieldIds.JOB_COUNTS_QUEUED: counts.queued = in.i64(); break;
        case FieldIds.JOB_COUNTS_RUNNING: counts.running = in.i64(); break;
        case FieldIds.JOB_COUNTS_RETRYING: counts.retrying = in.i64(); break;
        case FieldIds.JOB_COUNTS_DEAD: counts.dead = in.i64(); break;
        case FieldIds.JOB_COUNTS_IS_PAUSED: counts.isPaused = in.bool(); break;
        default: in.skip();
      }
    }
    return counts;
  }

  @Override
  public String toString() {
    return "JobCounts(" + (scheduled == null ? "" : "scheduled " + scheduled + ", ") + "queued " + queued + ", running " + running
        + ", retrying " + retrying + ", dead " + dead + (isPaused ? ", paused" : "") + ")";
  }
}
