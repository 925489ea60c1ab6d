package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.io.UncheckedIOException;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;

/**
 * Receives pushes and runs the listeners. It attaches to the owner of each partition, so it needs no port, and it attaches again after
 * any failure. A started subscriber keeps the JVM running until it is stopped. Thread-safe.
 *
 * <p>Listeners run in parallel as far as the subscriber's ordering and {@link Subscription#setConcurrency concurrency} allow. When the broker
 * abandons a job, the SDK interrupts the listener's thread, also on your own executor. A listener that ignores the interrupt is hung, and keeps
 * that thread.
 */
public final class HQueueSubscriber implements AutoCloseable {
  private static final Log LOG = new Log(HQueueSubscriber.class);
  /** How long the brokers get to store the last results after a drain has timed out. */
  private static final long LAST_RESULTS_MS = 500;
  private static final long EXIT_CHECK_MS = 100;
  /** How often a retiring subscriber looks at its jobs. This adds little to the restart of a process. */
  private static final long RETIREMENT_CHECK_MS = 100;

  /** What a subscriber is doing, for health checks. More states may be added. */
  public enum State {
    /** It is attached to the owners of all its partitions. */
    ACTIVE,
    /** It has not been started, a broker is out of reach, or the queue is missing. Once started, it keeps trying. */
    CONNECTING,
    /**
     * Its credentials or settings are rejected, or it does not trust the broker. It keeps trying, and rereads its credential files. A
     * subscriber is also in this state while jobs that were given up fill all of its slots.
     */
    REFUSED,
    /** It is draining. */
    STOPPING,
    /** It has ended, and cannot be started again. */
    STOPPED
  }

  final HQueue queue;
  private final Subscription subscription;
  private final String label;
  private final SlotGroups slots;
  private final CountDownLatch stopped = new CountDownLatch(1);
  private volatile HQueueException crash;
  private volatile boolean timedOut;
  /** Whether a hung job is going to stop it. Only the timer's thread uses this. */
  private boolean retiring;
  /** Whether it has been told to stop. Until then, a drain has no timeout while healthy jobs run. */
  private volatile boolean stopRequested;
  /** Guards changes to the fields below. */
  private final Object lock = new Object();
  private boolean started;
  private volatile Thread supervisor;
  private volatile boolean stopping;

  HQueueSubscriber(HQueue queue, Subscription settings, Handler handler) {
    this.queue = queue;
    subscription = settings.copy();
    label = "subscriber " + subscription.name + " of " + queue.name;
    slots = new SlotGroups(queue, subscription, handler, label, this::noteHung, this::fail);
  }

  /** Drains all slot groups, because one of them cannot run. */
  private void fail(HQueueException error) {
    synchronized (lock) {
      if (!stopping) {
        crash = error;
        LOG.error("{} cannot attach the slots of a task: {}", label, error.getMessage());
        queue.client.report(error);
        beginStop("it could not start");
      }
    }
  }

  private void noteHung(String task) {
    boolean isFatal = subscription.onHungJob != null && (subscription.stopsAtFirstHang || slots.blockedError().isPresent());
    if (isFatal && !stopping && !retiring) {
      retiring = true;
      slots.retire();
      subscription.onHungJob.accept(task);
      drainAfter(slots.healthyJobs(), "a job of task " + task + " hangs");
      LOG.warn("{}: a job hangs, so the worker will end when its other jobs have finished", label);
    }
  }

  /** The process cannot be replaced while these jobs run, so it keeps taking others until they have ended or hung too. */
  private void drainAfter(Set<Push> jobs, String reason) {
    jobs.retainAll(slots.healthyJobs());
    if (jobs.isEmpty()) {
      beginDrain(reason);
    } else if (!stopping) {
      Threads.after(RETIREMENT_CHECK_MS, () -> drainAfter(jobs, reason));
    }
  }

  /**
   * Attaches to a broker, and creates the subscriber there if its name is new.
   *
   * @throws HQueueException if no broker accepts it. It may then be started again.
   */
  public void start() throws HQueueException {
    synchronized (lock) {
      queue.brokers.checkOpen();
      if (started || stopping) {
        throw new IllegalStateException(label + " has been started or stopped before");
      }
      started = true;
      queue.client.started(this);
    }
    try {
      launch(slots.attachFirst());
    } finally {
      synchronized (lock) {
        if (supervisor == null) {
          started = false;
          queue.client.stopped(this, null);
        }
      }
    }
  }

  private void launch(PushStream first) {
    synchronized (lock) {
      if (!stopping) {
        Thread thread = new Thread(() -> supervise(first), "hqueue-subscriber-" + subscription.name);
        thread.setDaemon(false);
        thread.start();
        supervisor = thread;
        Exit.SUBSCRIBERS.add(this);
      }
    }
  }

  /** Returns at once, without calling a broker. */
  public State getState() {
    return stopped.getCount() == 0 ? State.STOPPED : stopping ? State.STOPPING : blockedError().isPresent() ? State.REFUSED : slots.state();
  }

  private Optional<HQueueException> blockedError() {
    return supervisor != null && !stopping ? slots.blockedError() : Optional.empty();
  }

  /** The last failure to attach, stay attached or run jobs, even if the subscriber has recovered since. Null if there has been none. */
  public HQueueException getLastError() {
    return crash != null ? crash : blockedError().orElseGet(slots::lastError);
  }

  /**
   * Lets the listeners finish their current messages, waits until the brokers have stored the checkpoints, and disconnects. It gives up
   * after the subscription's drain timeout. Called from a listener, it returns without waiting.
   *
   * <p>No further message is started. After the timeout, the listeners on the client's threads are interrupted, and their messages are delivered
   * again.
   *
   * @param reason for the log
   */
  public void stop(String reason) {
    beginStop(reason);
    finishStop(Long.MAX_VALUE);
  }

  /**
   * Blocks until the subscriber has stopped. When the JVM shuts down meanwhile, for example on SIGTERM, all subscribers of the process are
   * drained together and then the producers are flushed. The JVM does not wait for the code after this call.
   *
   * @throws UncheckedIOException if the subscriber has stopped because of an internal failure
   */
  public void awaitStop() throws InterruptedException {
    Exit.beginRun();
    try {
      stopped.await();
    } finally {
      Exit.endRun();
    }
    if (crash != null) {
      throw new UncheckedIOException(crash);
    }
  }

  /** The same as {@link #stop}. */
  @Override
  public void close() {
    stop("closed");
  }

  void beginStop(String reason) {
    stopRequested = true;
    beginDrain(reason);
  }

  private void beginDrain(String reason) {
    synchronized (lock) {
      if (!stopping) {
        LOG.info("stopping {}: {}", label, reason);
        slots.drain();
        stopping = true;
        if (supervisor == null) {
          release();
        }
      }
    }
  }

  boolean isInListener() {
    return slots.isInListener();
  }

  /** Waits for the drain, and cuts it short at the deadline. Returns false if it timed out. */
  boolean finishStop(long deadlineMs) {
    try {
      if (!isInListener() && !stopped.await(deadlineMs - Threads.nowMs(), TimeUnit.MILLISECONDS)) {
        supervisor.interrupt();
        return false;
      }
    } catch (InterruptedException error) {
      Thread.currentThread().interrupt();
    }
    return !timedOut;
  }

  private void supervise(PushStream first) {
    try {
      slots.maintain(first);
      drain();
    } catch (InterruptedException | RuntimeException | Error error) {
      crash = new HQueueException(Code.FAILED, label + " has stopped unexpectedly: " + error, error);
      LOG.error("{}", crash.getMessage(), error);
      queue.client.report(crash);
    } finally {
      release();
    }
  }

  private void drain() {
    timedOut = !awaitDrained();
    if (timedOut) {
      LOG.warn("{} did not drain in time; its unfinished messages will be delivered again", label);
      slots.answerRunning();
      try {
        slots.awaitClosed(Threads.nowMs() + LAST_RESULTS_MS);
      } catch (InterruptedException error) {
        Thread.currentThread().interrupt();
      }
    }
  }

  /** An interrupt counts as the deadline. */
  private boolean awaitDrained() {
    try {
      awaitHealthyJobs();
      long deadlineMs = Threads.nowMs() + subscription.drainTimeoutMs;
      while (!slots.awaitIdle(Math.min(deadlineMs, Threads.nowMs() + EXIT_CHECK_MS))) {
        if (Threads.nowMs() >= deadlineMs) {
          return false;
        }
        slots.advanceDrain();
      }
      return slots.awaitReported(deadlineMs);
    } catch (InterruptedException error) {
      return false;
    }
  }

  /** Lets a drain that a hung job has started take as long as the other jobs need, unless the subscriber is told to stop. */
  private void awaitHealthyJobs() throws InterruptedException {
    while (!stopRequested && !slots.awaitIdle(Threads.nowMs() + RETIREMENT_CHECK_MS)) {
      slots.advanceDrain();
    }
  }

  private void release() {
    synchronized (lock) {
      stopping = true;
      try {
        slots.close();
      } finally {
        Exit.SUBSCRIBERS.remove(this);
        stopped.countDown();
        queue.client.stopped(this, crash);
      }
    }
  }
}
