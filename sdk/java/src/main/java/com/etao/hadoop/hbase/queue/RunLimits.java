package com.etao.hadoop.hbase.queue;

import java.time.Duration;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Tells a timeout from an operator's cancel. The broker sends the same for both, so only a job's running time shows which it was. */
final class RunLimits {
  /** The broker's default for {@code max-run-time}. */
  private static final Duration DEFAULT = Duration.ofHours(1);
  /** The broker counts from the push, which may have waited for a slot. */
  private static final long LATE_START_MS = 500;
  private static final Pattern DURATION = Pattern.compile("([0-9]{1,9})(ms|s|m|h|d)");

  /** Null outside the task layer. */
  private final Map<String, TaskPolicy> tasks;
  private final Duration maxRunTime;

  RunLimits(Subscription subscription) {
    tasks = subscription.tasks;
    maxRunTime = parse(subscription.optionOrEmpty("max-run-time"));
  }

  /** Whether a job that has run for this long has used up its task's timeout, or else the {@code max-run-time} in the code. */
  boolean isReached(String task, long runningMs) {
    TaskPolicy policy = tasks == null ? null : tasks.get(task);
    Duration limit = policy == null ? maxRunTime : policy.timeout().orElse(maxRunTime);
    return runningMs + LATE_START_MS >= limit.toMillis();
  }

  private static Duration parse(String option) {
    Matcher found = DURATION.matcher(option);
    if (!found.matches()) {
      return DEFAULT;
    }
    long count = Long.parseLong(found.group(1));
    switch (found.group(2)) {
      case "ms": return Duration.ofMillis(count);
      case "s": return Duration.ofSeconds(count);
      case "m": return Duration.ofMinutes(count);
      case "h": return Duration.ofHours(count);
      default: return Duration.ofDays(count);
    }
  }
}
