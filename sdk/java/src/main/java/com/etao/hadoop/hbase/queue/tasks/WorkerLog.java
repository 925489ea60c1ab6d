package com.etao.hadoop.hbase.queue.tasks;

import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.slf4j.helpers.NOPLogger;

/** The log of a worker and its tasks. Without an SLF4J binding it writes to standard error, as the rest of the SDK does. */
final class WorkerLog {
  private static final Logger LOG = LoggerFactory.getLogger(Worker.class);

  private WorkerLog() {}

  static void warn(String text) {
    LOG.warn(text);
    printIfUnbound("WARN", text);
  }

  static void error(String text) {
    LOG.error(text);
    printIfUnbound("ERROR", text);
  }

  private static void printIfUnbound(String level, String text) {
    if (LOG instanceof NOPLogger) {
      System.err.println(level + " hqueue - " + text);
    }
  }
}
