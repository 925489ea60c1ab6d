package com.etao.hadoop.hbase.queue.tasks;

import com.etao.hadoop.hbase.queue.Message;
import java.util.concurrent.Callable;

/** Wraps every job that a worker runs, for tracing and clean-up. */
@FunctionalInterface
public interface TaskHook {
  /** Runs on the job's thread, and must call {@code job} once. The outcome of this method is the outcome of the job. */
  void around(String task, Message message, Callable<Void> job) throws Exception;
}
