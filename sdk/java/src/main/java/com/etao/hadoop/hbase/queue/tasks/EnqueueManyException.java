package com.etao.hadoop.hbase.queue.tasks;

import com.etao.hadoop.hbase.queue.HQueueException;
import java.io.IOException;
import java.util.Collections;
import java.util.List;

/**
 * {@link Tasks#enqueueMany} has stopped early. The first {@link #getTaken} jobs are stored, except for the {@link #getFailures failures}.
 * The cause is what the iterable has thrown, or else the error of the first failure.
 */
public final class EnqueueManyException extends IOException {
  private static final long serialVersionUID = 1;

  /** A job that is not known to be stored. */
  public static final class Failure {
    private final long index;
    private final Job job;
    private final HQueueException error;

    Failure(long index, Job job, HQueueException error) {
      this.index = index;
      this.job = job;
      this.error = error;
    }

    /** Its position in the iterable, from 0. */
    public long getIndex() {
      return index;
    }

    /** The job as the iterable has given it. */
    public Job getJob() {
      return job;
    }

    /** {@link HQueueException#mayHaveTakenEffect} says whether the job may be stored. */
    public HQueueException getError() {
      return error;
    }
  }

  private final long taken;
  private final transient List<Failure> failures;

  EnqueueManyException(long taken, List<Failure> failures, Exception cause) {
    super("stopped after " + taken + " jobs, of which " + failures.size() + " are not known to be stored: " + cause, cause);
    this.taken = taken;
    this.failures = Collections.unmodifiableList(failures);
  }

  /** How many valid jobs were taken from the iterable. */
  public long getTaken() {
    return taken;
  }

  /** In the order of the iterable. They are not serialized with the exception. */
  public List<Failure> getFailures() {
    return failures;
  }
}
