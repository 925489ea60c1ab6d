package com.etao.hadoop.hbase.queue;

import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;

/** Remembers what a subscriber has logged, so that its reconnections and slot groups do not repeat it. Thread-safe. */
final class LoggedProblems {
  /** The least time between two reports of the same problem. */
  private static final long REPORT_MS = 30_000;
  /** A broker has a few warnings per subscriber, but some contain counts, so their texts can keep changing. */
  private static final int REMEMBERED_WARNINGS = 100;

  private final Map<String, Long> reportedMs = new HashMap<>();
  private final Set<String> loggedWarnings = new HashSet<>();

  /** Every broker repeats its warnings at every registration. */
  synchronized boolean isNewWarning(String warning) {
    if (loggedWarnings.size() > REMEMBERED_WARNINGS) {
      loggedWarnings.clear();
    }
    return loggedWarnings.add(warning);
  }

  synchronized boolean isReportDue(String problem) {
    long nowMs = Threads.nowMs();
    reportedMs.values().removeIf(time -> nowMs - time >= REPORT_MS);
    return reportedMs.putIfAbsent(problem, nowMs) == null;
  }
}
