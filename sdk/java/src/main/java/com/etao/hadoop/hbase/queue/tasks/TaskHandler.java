package com.etao.hadoop.hbase.queue.tasks;

import com.etao.hadoop.hbase.queue.BusyException;
import com.etao.hadoop.hbase.queue.Message;
import com.etao.hadoop.hbase.queue.RejectException;

/** The code of a task. It can throw {@link BusyException} and {@link RejectException}, as a listener can. Anything else is a failure. */
@FunctionalInterface
public interface TaskHandler<T> {
  /** Runs one job, which succeeds if this returns. */
  void run(T argument) throws Exception;

  /** A handler that also reads its message, for the attempt, key, id, headers and cancellation. */
  @FunctionalInterface
  interface WithMessage<T> {
    /** Runs one job, which succeeds if this returns. */
    void run(T argument, Message message) throws Exception;
  }
}
