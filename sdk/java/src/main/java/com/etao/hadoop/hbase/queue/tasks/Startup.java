package com.etao.hadoop.hbase.queue.tasks;

import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.HQueueSubscriber;
import com.etao.hadoop.hbase.queue.HQueueSubscriber.State;
import com.etao.hadoop.hbase.queue.JobSender;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;

/**
 * Starts a worker's subscriber and declares its schedules on a separate thread, waiting for the broker if necessary. It declares them again
 * at intervals, and after each reconnection, because the queue may have been created again. Thread-safe.
 */
final class Startup {
  /** A subscriber repeats its own warnings at this interval. */
  private static final long REPORT_NANOS = TimeUnit.SECONDS.toNanos(30);
  /** Well below the shortest interval of a schedule, which is 1 s. */
  private static final long RECONNECTION_POLL_MS = 250;
  /** A schedule of every minute loses at most one occurrence to a truncation. */
  private static final long RESTORE_NANOS = TimeUnit.SECONDS.toNanos(20);

  private interface Step {
    void run() throws HQueueException;
  }

  final HQueueSubscriber subscriber;
  /** Opens when the subscriber is attached, has to wait, or has stopped. */
  final CountDownLatch tried = new CountDownLatch(1);
  private final CountDownLatch stopping = new CountDownLatch(1);
  private final JobQueue queue;
  private final Schedules schedules;
  private volatile HQueueException lastError;
  /** The error that has stopped the worker. */
  private volatile Throwable failure;

  Startup(JobQueue queue, HQueueSubscriber subscriber, Schedules schedules) {
    this.queue = queue;
    this.subscriber = subscriber;
    this.schedules = schedules;
  }

  /** The thread keeps the JVM running while the worker waits, as a started subscriber does. */
  void begin() {
    Thread thread = new Thread(this::run, "hqueue-tasks-" + queue.name);
    thread.setDaemon(false);
    thread.start();
  }

  void stop(String reason) {
    stopping.countDown();
    subscriber.stop(reason);
    tried.countDown();
  }

  HQueueException lastError() {
    HQueueException ofSubscriber = subscriber.getLastError();
    return failure == null && ofSubscriber != null ? ofSubscriber : lastError;
  }

  void throwIfFailed() throws HQueueException {
    if (failure instanceof HQueueException) {
      throw (HQueueException) failure;
    } else if (failure != null) {
      throw new IllegalStateException("the worker of " + queue.name + " has stopped unexpectedly", failure);
    }
  }

  private void run() {
    try {
      persist("is waiting for the broker", this::attach);
      tried.countDown();
      persist("has yet to declare its schedules", schedules::declare);
      persist("has yet to check the stored schedules", this::reportObsolete);
      keepSchedules();
    } catch (HQueueException | InterruptedException | RuntimeException | Error error) {
      // A stop makes the calls in progress fail.
      if (!isStopping()) {
        failure = error;
        WorkerLog.error("the worker of " + queue.name + " has stopped: " + error);
        stop("it has failed");
      }
    } finally {
      tried.countDown();
    }
  }

  /** An invalid or forbidden schedule stops the worker before it takes a job. One that cannot be stored just now does not hold up the jobs. */
  private void attach() throws HQueueException {
    try {
      schedules.declare();
    } catch (HQueueException error) {
      if (!canPass(error)) {
        throw error;
      }
    }
    queue.creatingIfMissing(patienceMs -> {
      subscriber.start();
      return null;
    });
  }

  private void reportObsolete() throws HQueueException {
    try {
      schedules.reportObsolete(this::isStopping);
    } catch (HQueueException error) {
      // The report is only advice, so a refusal must not stop the worker.
      if (canPass(error)) {
        throw error;
      }
    }
  }

  /** Each lost connection leaves a new last error, which shows a reconnection between two polls, as the state would not. */
  private void keepSchedules() throws HQueueException, InterruptedException {
    HQueueException seen = null;
    long restoredAtNanos = System.nanoTime();
    while (!schedules.isEmpty() && !isStopping()) {
      HQueueException latest = subscriber.getLastError();
      boolean isDue = System.nanoTime() - restoredAtNanos >= RESTORE_NANOS;
      if ((isDue || latest != seen) && subscriber.getState() == State.ACTIVE) {
        seen = latest;
        restoreSchedules();
        restoredAtNanos = System.nanoTime();
      }
      stopping.await(RECONNECTION_POLL_MS, TimeUnit.MILLISECONDS);
    }
  }

  private void restoreSchedules() throws HQueueException, InterruptedException {
    try {
      persist("has yet to declare its schedules again", schedules::restore);
    } catch (HQueueException error) {
      if (error.getCode() == Code.FORBIDDEN) {
        throw error;
      }
      WorkerLog.warn("the worker of " + queue.name + " cannot declare its schedules again: " + error.getMessage());
    }
  }

  /** Repeats a step until it succeeds, fails permanently, or the worker stops. */
  private void persist(String situation, Step step) throws HQueueException, InterruptedException {
    long reportAtNanos = System.nanoTime();
    for (int failures = 0; !isStopping(); failures++) {
      try {
        step.run();
        return;
      } catch (HQueueException error) {
        if (isStopping()) {
          return;
        }
        lastError = error;
        if (!canPass(error)) {
          throw error;
        }
        if (System.nanoTime() - reportAtNanos >= 0) {
          reportAtNanos = System.nanoTime() + REPORT_NANOS;
          WorkerLog.warn("the worker of " + queue.name + " " + situation + ": " + error.getMessage());
        }
      }
      tried.countDown();
      stopping.await(JobSender.backoffMs(failures), TimeUnit.MILLISECONDS);
    }
  }

  /** Someone else may yet create a missing queue, or enable a disabled one. */
  private static boolean canPass(HQueueException error) {
    return error.isRetryable() || error.getCode() == Code.NOT_FOUND || error.getCode() == Code.WRONG_STATE;
  }

  private boolean isStopping() {
    // The client and the shutdown hook stop the subscriber directly.
    State state = subscriber.getState();
    return stopping.getCount() == 0 || state == State.STOPPING || state == State.STOPPED;
  }
}
