package com.etao.hadoop.hbase.queue.tasks;

/** A worker with {@link Worker#setExitOnHungJob} has stopped. The job's thread is still running, so the process should end. */
public final class HungJobException extends RuntimeException {
  private static final long serialVersionUID = 1;

  private final String task;

  HungJobException(String task) {
    super("the worker has stopped, because a job of task " + task + " was given up and has not returned");
    this.task = task;
  }

  /** The task of the first job that hung. */
  public String getTask() {
    return task;
  }
}
