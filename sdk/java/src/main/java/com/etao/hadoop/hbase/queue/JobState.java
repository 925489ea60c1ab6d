package com.etao.hadoop.hbase.queue;

/** What a listener can learn about its push. It refers to nothing else, so a message that is kept does not keep its batch alive. */
final class JobState {
  /** The broker no longer waits for the answer. */
  volatile boolean isAbandoned;
  volatile boolean isStopping;
  /** True unless the broker says otherwise. */
  boolean mayHaveRun = true;
  /** A failure is final. The broker says so only to a worker that runs tasks. */
  boolean isLastAttempt;
}
