package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.time.Duration;
import java.util.Collections;
import java.util.List;

/**
 * Stores the jobs of one queue. Unlike a {@link Producer}, it holds only jobs whose callers are waiting, so it has nothing to flush, log or
 * close. It is public only because the task layer is another package. Thread-safe.
 *
 * @hidden
 */
public final class JobSender {
  /** A repeat at the end of the retry time still gets long enough for a healthy broker to answer. */
  static final int LEAST_PATIENCE_MS = 1000;

  final HQueue queue;
  final int retryForMs;
  private final QueueDeclaration declaration;
  private final Routes routes;
  private final JobPublisher publisher;
  private volatile boolean isDeclarationDue = true;

  /**
   * One try of a call that is safe to repeat.
   *
   * @hidden
   */
  public interface Try<T> {
    T make(int patienceMs) throws HQueueException;
  }

  /** {@code ttl} and {@code dedupWindow} are null if the code does not give them. */
  public JobSender(HQueueClient client, String name, int partitions, Duration ttl, Duration retryFor, Duration dedupWindow) {
    queue = new HQueue(client, name, false, 0);
    declaration = new QueueDeclaration(partitions, ttl, dedupWindow, "jobs");
    retryForMs = Threads.millis(retryFor);
    routes = new Routes(queue);
    publisher = new JobPublisher(this, routes);
  }

  /** Stores a job. Unless it has to wait for another call, its first try uses no other thread. */
  public PutResult send(JobPut put) throws HQueueException {
    put.submitter = Thread.currentThread();
    submit(Collections.singletonList(put));
    put.submitter = null;
    if (put.firstTry != null) {
      put.firstTry.run();
      put.firstTry = null;
    }
    return put.await();
  }

  /** Starts to store jobs in the background, once the partition count is known. */
  public void start(List<JobPut> puts) {
    if (Thread.currentThread().isInterrupted()) {
      fail(puts, HQueueException.interrupted(null));
    } else {
      submit(puts);
    }
  }

  private void submit(List<JobPut> puts) {
    long deadlineMs = Threads.nowMs() + retryForMs;
    boolean placesKeys = false;
    boolean placesOthers = false;
    for (JobPut put : puts) {
      put.deadlineMs = deadlineMs;
      placesKeys |= put.key != null && put.isNumbered();
      placesOthers |= put.key == null;
    }
    try {
      if (isDeclarationDue || ((placesKeys || placesOthers) && routes.count() == 0)) {
        retry(this::locate);
      } else if (placesKeys) {
        // An old count does no harm to jobs without a key.
        routes.partitions(Long.MAX_VALUE);
      }
      publisher.submit(puts);
    } catch (HQueueException error) {
      fail(puts, error);
    }
  }

  /** Reads the partitions of the queue, after creating it if necessary. */
  Void locate(int patienceMs) throws HQueueException {
    try {
      return creatingIfMissing(patienceMs, routes::locate);
    } catch (HQueueException error) {
      throw error.withoutEffect();
    }
  }

  /** Repeats a lookup, a cancellation or a status call during an outage. If a try may have taken effect, it throws the error of that try. */
  public <T> T retry(Try<T> call) throws HQueueException {
    return retry(retryForMs, call);
  }

  <T> T retry(int forMs, Try<T> call) throws HQueueException {
    long deadlineMs = Threads.nowMs() + forMs;
    HQueueException uncertain = null;
    int silences = 0;
    for (int failures = 0;; failures++) {
      try {
        return call.make(patienceMs(silences, deadlineMs - Threads.nowMs()));
      } catch (HQueueException error) {
        silences += error.isTimeout() ? 1 : 0;
        uncertain = uncertain == null && error.mayHaveTakenEffect() ? error : uncertain;
        HQueueException failure = uncertain == null ? error : uncertain.followedBy(error);
        long leftMs = deadlineMs - Threads.nowMs();
        if (!isOutage(error) || leftMs <= 0) {
          throw failure;
        }
        try {
          Threads.sleep(Math.min(leftMs, backoffMs(failures)));
        } catch (HQueueException interrupted) {
          throw failure;
        }
      }
    }
  }

  /** Describes the stored rule of a task's schedule. The result is empty if that is the given rule, whose absent parts are null. */
  public String compareSchedule(String task, String cron, String timeZone, Duration every) throws HQueueException {
    return queue.brokers.callAny("compareSchedule",
        out -> out.string(FieldIds.COMPARE_SCHEDULE_ARGS_QUEUE_NAME, queue.name)
            .string(FieldIds.COMPARE_SCHEDULE_ARGS_NAME, task)
            .string(FieldIds.COMPARE_SCHEDULE_ARGS_KEY, task)
            .string(FieldIds.COMPARE_SCHEDULE_ARGS_CRON, cron == null ? "" : cron)
            .string(FieldIds.COMPARE_SCHEDULE_ARGS_TIME_ZONE, timeZone == null ? "" : timeZone)
            .i64(FieldIds.COMPARE_SCHEDULE_ARGS_EVERY_MS, every == null ? 0 : every.toMillis()),
        Decoder::string);
  }

  /** The pause after a number of consecutive failures. */
  public static long backoffMs(int failures) {
    return Threads.backoffMs(failures);
  }

  /** Waits until the puts are settled. An interrupt fails them. */
  public static void await(List<JobPut> puts) {
    try {
      for (JobPut put : puts) {
        put.awaitSettled();
      }
    } catch (InterruptedException error) {
      fail(puts, HQueueException.interrupted(error));
    }
  }

  /** Fails the unsettled puts, from the last, so that a try that starts meanwhile leaves no gap in a key's order. */
  public static void fail(List<JobPut> puts, HQueueException error) {
    for (int index = puts.size() - 1; index >= 0; index--) {
      puts.get(index).fail(error);
    }
  }

  /** Whether an enqueue retries. A queue can stay full for days, so the application hears of that at once. */
  public static boolean isOutage(HQueueException error) {
    return error.isRetryable() && error.getCode() != Code.NO_SPACE;
  }

  /** The error with which a recording refuses a job, as a broker would. */
  public static HQueueException invalid(String fault) {
    return new HQueueException(Code.INVALID, fault);
  }

  /** The error with which a recording refuses a cancellation, as a broker would. */
  public static HQueueException wrongState(String fault) {
    return new HQueueException(Code.WRONG_STATE, fault);
  }

  /** Wraps an error of the application's database. */
  public static HQueueException databaseError(Code code, Exception cause, boolean mayBeStored) {
    HQueueException error = new HQueueException(code, "cannot put the job into the outbox: " + cause.getMessage(), cause);
    error.hadNoEffect = !mayBeStored;
    return error;
  }

  /** How long a try that is safe to repeat waits on a silent connection. */
  public int patienceMs(int silences, long leftMs) {
    if (retryForMs == 0) {
      return Silence.UNLIMITED;
    }
    return silences == 0 ? Silence.FIRST_PATIENCE_MS : (int) Math.min(Silence.patienceMs(silences), Math.max(leftMs, LEAST_PATIENCE_MS));
  }

  /** Returns a handle that does not retry, and whose named puts, cancellations and status calls have this patience. */
  public HQueue open(int patienceMs) {
    return new HQueue(queue.client, queue.name, false, 0, patienceMs);
  }

  /** Fails with {@code NOT_FOUND} if the queue is missing and the application may not create it. */
  private void declare(int patienceMs) throws HQueueException {
    try {
      declaration.send(queue, patienceMs);
      isDeclarationDue = false;
    } catch (HQueueException error) {
      if (error.getCode() != Code.FORBIDDEN || !open(patienceMs).isMissing()) {
        throw error.withoutEffect();
      }
      throw new HQueueException(Code.NOT_FOUND, "there is no queue " + queue.name + ", and it cannot be created: " + error.getMessage(), error);
    }
  }

  /** Declares the queue before the first call, and again if a call finds it missing. */
  public <T> T creatingIfMissing(int patienceMs, Try<T> call) throws HQueueException {
    if (isDeclarationDue) {
      declare(patienceMs);
    }
    try {
      return call.make(patienceMs);
    } catch (HQueueException missing) {
      if (missing.getCode() != Code.NOT_FOUND) {
        throw missing;
      }
      declare(patienceMs);
    }
    return call.make(patienceMs);
  }
}
