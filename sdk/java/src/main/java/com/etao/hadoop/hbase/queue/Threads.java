package com.etao.hadoop.hbase.queue;

import java.time.Duration;
import java.util.Arrays;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BooleanSupplier;

/** The SDK's threads. None of the shared ones stays while there is nothing to do. */
final class Threads {
  private static final long ORIGIN_NANOS = System.nanoTime();
  private static final ScheduledThreadPoolExecutor TIMER = new ScheduledThreadPoolExecutor(1, named("timer"));

  static {
    TIMER.setRemoveOnCancelPolicy(true);
    TIMER.setKeepAliveTime(10, TimeUnit.SECONDS);
    TIMER.allowCoreThreadTimeOut(true);
  }

  private Threads() {}

  /** Makes daemon threads. */
  static ThreadFactory named(String role) {
    AtomicInteger count = new AtomicInteger();
    return task -> {
      Thread thread = new Thread(task, "hqueue-" + role + "-" + count.incrementAndGet());
      thread.setDaemon(true);
      return thread;
    };
  }

  /** Runs a task that does not block. */
  static Future<?> after(long delayMs, Runnable task) {
    return TIMER.schedule(task, delayMs, TimeUnit.MILLISECONDS);
  }

  /** Whether a thread is in {@code System.exit}, which waits for the shutdown hooks and never returns. */
  static boolean isExiting(Thread thread) {
    return Arrays.stream(thread.getStackTrace())
        .anyMatch(frame -> frame.getClassName().equals("java.lang.Shutdown") && frame.getMethodName().equals("exit"));
  }

  /** Waits on a monitor that the caller holds. Returns false if the condition is still false at the deadline. */
  static boolean await(Object monitor, BooleanSupplier condition, long deadlineMs) throws InterruptedException {
    while (!condition.getAsBoolean()) {
      long leftMs = deadlineMs - nowMs();
      if (leftMs <= 0) {
        return false;
      }
      monitor.wait(leftMs);
    }
    return true;
  }

  /** A monotonic clock that is never negative. */
  static long nowMs() {
    return TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - ORIGIN_NANOS);
  }

  /** Converts a duration to what a socket timeout can hold, about 24 days at most. */
  static int millis(Duration duration) {
    if (duration.isNegative()) {
      throw new IllegalArgumentException("a negative duration: " + duration);
    }
    return duration.compareTo(Duration.ofMillis(Integer.MAX_VALUE)) > 0 ? Integer.MAX_VALUE : (int) duration.toMillis();
  }

  /** The pause after a number of consecutive failures: from 100 ms up to 1 s, less some jitter. */
  static long backoffMs(int failures) {
    long full = Math.min(1000, 100L << Math.min(failures, 4));
    return ThreadLocalRandom.current().nextLong(Math.max(100, full / 2), full + 1);
  }

  static void sleep(long ms) throws HQueueException {
    try {
      Thread.sleep(ms);
    } catch (InterruptedException error) {
      throw HQueueException.interrupted(error);
    }
  }
}
