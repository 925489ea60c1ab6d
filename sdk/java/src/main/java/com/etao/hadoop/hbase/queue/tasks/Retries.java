package com.etao.hadoop.hbase.queue.tasks;

import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.JobSender;
import java.time.Duration;
import java.util.concurrent.ThreadLocalRandom;

/** Repeats a named enqueue, a cancellation or a status call while the broker is unreachable, silent or restarting. */
final class Retries {
  /** A call with this patience waits for its reply until its timeout. */
  static final int UNLIMITED_PATIENCE = Integer.MAX_VALUE;
  /** The first pause covers a moved partition, and the longest still notices a restarted broker within a second. */
  private static final long FIRST_PAUSE_MS = 100;
  private static final long LONGEST_PAUSE_MS = 1000;

  interface Call<T> {
    T make(int patienceMs) throws HQueueException;
  }

  private Retries() {}

  /**
   * Throws the last error or, if a try may have taken effect, the error of that try.
   *
   * @param safeFor how long the call may be repeated after the start of a try whose outcome is unknown
   */
  static <T> T call(JobSender sender, Duration retryFor, Duration safeFor, Call<T> call) throws HQueueException {
    long startNanos = System.nanoTime();
    Duration limit = retryFor;
    HQueueException uncertain = null;
    int silences = 0;
    for (int failures = 0;; failures++) {
      Duration triedAt = since(startNanos);
      long leftMs = min(limit, Limits.MAX_DELAY).minus(triedAt).toMillis();
      int patienceMs = sender.patienceMs(silences, leftMs);
      // A try that cannot be repeated gets the rest of the retry time.
      int lastPatienceMs = (int) Math.min(UNLIMITED_PATIENCE, Math.max(patienceMs, leftMs));
      try {
        return call.make(safeFor.toMillis() > triedAt.toMillis() + patienceMs ? patienceMs : lastPatienceMs);
      } catch (HQueueException error) {
        silences += error.getCode() == Code.TIMEOUT ? 1 : 0;
        if (uncertain == null && error.mayHaveTakenEffect()) {
          uncertain = error;
          limit = min(limit, triedAt.plus(safeFor));
        }
        if (!JobSender.isOutage(error) || !pause(failures, limit.minus(since(startNanos)))) {
          if (uncertain == null || uncertain == error) {
            throw error;
          }
          uncertain.addSuppressed(error);
          throw uncertain;
        }
      }
    }
  }

  /** The jitter keeps many processes from returning to a restarted broker at the same moment. */
  static long pauseMs(int failures) {
    long fullMs = (long) Math.min(LONGEST_PAUSE_MS, FIRST_PAUSE_MS * Math.pow(2, failures));
    return ThreadLocalRandom.current().nextLong(fullMs / 2, fullMs + 1);
  }

  /** Returns false if no time is left or the thread is interrupted. */
  private static boolean pause(int failures, Duration left) {
    if (left.isNegative() || left.isZero()) {
      return false;
    }
    try {
      Thread.sleep(min(left, Duration.ofMillis(pauseMs(failures))).toMillis());
      return true;
    } catch (InterruptedException error) {
      Thread.currentThread().interrupt();
      return false;
    }
  }

  private static Duration since(long startNanos) {
    return Duration.ofNanos(System.nanoTime() - startNanos);
  }

  private static Duration min(Duration first, Duration second) {
    return first.compareTo(second) <= 0 ? first : second;
  }
}
