package com.etao.hadoop.hbase.queue;

import java.time.Duration;
import java.util.Objects;
import java.util.Optional;
import java.util.OptionalInt;
import org.apache.thrift.TException;

/**
 * How the broker retries, limits and skips the jobs of a task. The policy of the worker that gets a job applies. Each time is from 1 ms to
 * 365 days. Immutable.
 */
public final class TaskPolicy {
  private static final Duration MIN_TIME = Duration.ofMillis(1);
  private static final Duration MAX_TIME = Duration.ofDays(365);

  /** What happens to an occurrence of a schedule when a later one is already waiting. */
  public enum Missed {
    /** Every occurrence runs. */
    RUN,
    /** Only the latest one runs. */
    SKIP
  }

  private final OptionalInt maxAttempts;
  /** A time that is not set is null. */
  private final Duration retryMin;
  private final Duration retryMax;
  private final Duration timeout;
  private final Duration expires;
  private final Missed missed;
  private final OptionalInt slots;
  private final boolean isUnique;

  /** A policy that follows the subscriber's options, and skips no job. */
  public TaskPolicy() {
    this(OptionalInt.empty(), null, null, null, null, Missed.RUN, OptionalInt.empty(), false);
  }

  private TaskPolicy(OptionalInt maxAttempts, Duration retryMin, Duration retryMax, Duration timeout, Duration expires, Missed missed,
      OptionalInt slots, boolean isUnique) {
    if (retryMin != null && retryMax != null && retryMin.compareTo(retryMax) > 0) {
      throw new IllegalArgumentException("retryMin is " + retryMin + ", above the retryMax of " + retryMax);
    }
    this.maxAttempts = maxAttempts;
    this.retryMin = retryMin;
    this.retryMax = retryMax;
    this.timeout = timeout;
    this.expires = expires;
    this.missed = missed;
    this.slots = slots;
    this.isUnique = isUnique;
  }

  /** A job becomes a dead letter when it has failed or timed out this often. Replaces the subscriber's {@code max-attempts}. */
  public TaskPolicy withMaxAttempts(int attempts) {
    if (attempts < 1) {
      throw new IllegalArgumentException("a task needs at least 1 attempt, not " + attempts);
    }
    return new TaskPolicy(OptionalInt.of(attempts), retryMin, retryMax, timeout, expires, missed, slots, isUnique);
  }

  /** The wait before the first retry. Replaces the subscriber's {@code retry-min}. */
  public TaskPolicy withRetryMin(Duration wait) {
    return new TaskPolicy(maxAttempts, checkTime("retryMin", wait), retryMax, timeout, expires, missed, slots, isUnique);
  }

  /** The longest wait before a retry. Replaces the subscriber's {@code retry-max}. */
  public TaskPolicy withRetryMax(Duration wait) {
    return new TaskPolicy(maxAttempts, retryMin, checkTime("retryMax", wait), timeout, expires, missed, slots, isUnique);
  }

  /** A job that runs for longer is interrupted, which costs an attempt. Replaces the subscriber's {@code max-run-time}. */
  public TaskPolicy withTimeout(Duration limit) {
    return new TaskPolicy(maxAttempts, retryMin, retryMax, checkTime("timeout", limit), expires, missed, slots, isUnique);
  }

  /** A job that has been due for longer than this when it would start is skipped. */
  public TaskPolicy withExpires(Duration age) {
    return new TaskPolicy(maxAttempts, retryMin, retryMax, timeout, checkTime("expires", age), missed, slots, isUnique);
  }

  /** The default is {@link Missed#RUN}. */
  public TaskPolicy withMissed(Missed choice) {
    return new TaskPolicy(maxAttempts, retryMin, retryMax, timeout, expires, Objects.requireNonNull(choice, "choice"), slots, isUnique);
  }

  /**
   * Gives the task 1 to 10,000 slots of its own in each worker, in addition to the worker's concurrency and the client's listener threads.
   * Its jobs run only in these slots, and no other job does.
   */
  public TaskPolicy withSlots(int count) {
    if (count < 1 || count > Dispatcher.MAX_CONCURRENCY) {
      throw new IllegalArgumentException("a task has 1 to " + Dispatcher.MAX_CONCURRENCY + " slots, not " + count);
    }
    return new TaskPolicy(maxAttempts, retryMin, retryMax, timeout, expires, missed, OptionalInt.of(count), isUnique);
  }

  /**
   * Makes the task's jobs {@link com.etao.hadoop.hbase.queue.tasks.JobOptions#setUnique unique}, unless a job's options say otherwise.
   * Unlike the rest of the policy, this applies in the process that enqueues.
   */
  public TaskPolicy withUnique(boolean unique) {
    return new TaskPolicy(maxAttempts, retryMin, retryMax, timeout, expires, missed, slots, unique);
  }

  /** See {@link #withUnique}. */
  public boolean isUnique() {
    return isUnique;
  }

  /** Empty if the task shares the worker's slots. */
  OptionalInt slots() {
    return slots;
  }

  /** Empty if the subscriber's {@code max-run-time} applies. */
  Optional<Duration> timeout() {
    return Optional.ofNullable(timeout);
  }

  /** Empty if the subscriber's {@code max-attempts} applies. */
  public OptionalInt getMaxAttempts() {
    return maxAttempts;
  }

  /** A TTask. */
  Encoder.Fields toWire(String task) {
    return out -> {
      out.string(FieldIds.TASK_TOPIC, task);
      if (maxAttempts.isPresent()) {
        out.i32(FieldIds.TASK_ATTEMPTS, maxAttempts.getAsInt());
      }
      writeTime(out, FieldIds.TASK_RETRY_MIN_MS, retryMin);
      writeTime(out, FieldIds.TASK_RETRY_MAX_MS, retryMax);
      writeTime(out, FieldIds.TASK_TIMEOUT_MS, timeout);
      writeTime(out, FieldIds.TASK_EXPIRES_MS, expires);
      out.bool(FieldIds.TASK_SKIPS_MISSED, missed == Missed.SKIP);
    };
  }

  private static void writeTime(Encoder out, int field, Duration time) throws TException {
    if (time != null) {
      out.i64(field, time.toMillis());
    }
  }

  private static Duration checkTime(String name, Duration time) {
    if (time.compareTo(MIN_TIME) < 0 || time.compareTo(MAX_TIME) > 0) {
      throw new IllegalArgumentException(name + " is 1 ms to 365 days, not " + time);
    }
    return time;
  }
}
