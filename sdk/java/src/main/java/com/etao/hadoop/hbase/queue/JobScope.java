package com.etao.hadoop.hbase.queue;

import java.util.Map;
import org.slf4j.LoggerFactory;
import org.slf4j.MDC;
import org.slf4j.helpers.NOPLogger;

/** The state of a thread that one job must not pass on to the next: its logging context and its interrupt flag. */
final class JobScope {
  /** Without an SLF4J binding, the first use of the MDC prints a warning. */
  private static final boolean HAS_MDC = !(LoggerFactory.getLogger(JobScope.class) instanceof NOPLogger);

  /** Null if the thread had none. */
  private final Map<String, String> context;

  private JobScope(Map<String, String> context) {
    this.context = context;
  }

  static JobScope ofThisThread() {
    return new JobScope(HAS_MDC ? MDC.getCopyOfContextMap() : null);
  }

  /** Call this after a job's failure has been logged, so that the line has the job's context. */
  void restore() {
    // This loses no request to stop, because the SDK marks a push as abandoned or stopping before it interrupts the thread.
    Thread.interrupted();
    if (context != null) {
      MDC.setContextMap(context);
    } else if (HAS_MDC) {
      MDC.clear();
    }
  }
}
