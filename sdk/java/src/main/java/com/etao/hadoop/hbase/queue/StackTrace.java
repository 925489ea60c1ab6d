package com.etao.hadoop.hbase.queue;

import java.io.PrintWriter;
import java.io.StringWriter;

/** Formats the stack trace of a listener's failure for the broker. */
final class StackTrace {
  /** The broker keeps no more than this. */
  private static final int MAX_BYTES = 4096;
  private static final String GAP = "\n...\n";

  private StackTrace() {}

  /** A long trace keeps its start, which has the error, and its end, which has the root cause. */
  static String of(Throwable error) {
    StringWriter text = new StringWriter();
    error.printStackTrace(new PrintWriter(text));
    return Reasons.shorten(text.toString(), MAX_BYTES, GAP);
  }
}
