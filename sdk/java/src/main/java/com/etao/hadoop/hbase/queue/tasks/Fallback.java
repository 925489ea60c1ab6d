package com.etao.hadoop.hbase.queue.tasks;

import com.etao.hadoop.hbase.queue.BusyException;
import com.etao.hadoop.hbase.queue.Message;
import com.etao.hadoop.hbase.queue.MessageListener;
import com.etao.hadoop.hbase.queue.RejectException;
import java.time.Duration;

/** Imitates tasks on a broker before 0.1.4, which sends any job to any worker and knows no policies. */
final class Fallback {
  /** An unknown job waits for its own age, so that a backlog of them does not spin, and a new worker still gets it soon. */
  private static final long MIN_DEFERRAL_MS = 1000;
  private static final long MAX_DEFERRAL_MS = 30_000;

  private Fallback() {}

  static BusyException deferUnknown(String task, Message message) {
    long ageMs = System.currentTimeMillis() - message.getId().getTimestamp();
    return new BusyException("unknown task " + task, Duration.ofMillis(Math.max(MIN_DEFERRAL_MS, Math.min(ageMs, MAX_DEFERRAL_MS))));
  }

  /** Turns the failure of the last attempt into a rejection, unless the broker counts the attempts itself. */
  static void limitAttempts(Task<?> task, Message message, MessageListener job) throws Exception {
    int maxAttempts = message.isUnderTaskPolicy() ? Integer.MAX_VALUE : task.policy.getMaxAttempts().orElse(Integer.MAX_VALUE);
    // An attempt that timed out or crashed its worker had no failure to turn into a rejection.
    if (message.getAttempt() > maxAttempts) {
      throw new RejectException("task " + task.getName() + " has used up its attempts (" + maxAttempts + ")");
    }
    try {
      job.onMessage(message);
    } catch (BusyException | RejectException verdict) {
      throw verdict;
    } catch (Exception | Error failure) {
      if (message.getAttempt() >= maxAttempts) {
        throw new RejectException(failure.toString(), failure);
      }
      throw failure;
    }
  }
}
