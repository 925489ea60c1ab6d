package com.etao.hadoop.hbase.queue.tasks;

/**
 * Hung jobs have stopped a worker. Their threads are still running, so the process should end.
 *
 * <p>The worker has taken jobs until those that were running at the hang had ended, and has then drained, without a timeout unless it was closed.
 */
public final class HungJobException extends RuntimeException {
  private static final long serialVersionUID = 1;

  private final String task;

  HungJobException(String task) {
    super("the worker has stopped, because a job of task " + task + " was given up and has not returned");
    this.task = task;
  }

  /** The task of the job whose hang has stopped the worker. */
  public String getTask() {
    return task;
  }
}
