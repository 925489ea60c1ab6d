package com.etao.hadoop.hbase.queue.tasks;

import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.HQueueSubscriber;
import com.etao.hadoop.hbase.queue.HQueueSubscriber.State;
import com.etao.hadoop.hbase.queue.Message;
import com.etao.hadoop.hbase.queue.Subscription;
import java.io.UncheckedIOException;
import java.time.Duration;
import java.util.Collections;
import java.util.Objects;
import java.util.OptionalInt;

/**
 * Runs jobs, as the subscriber {@code tasks}. Get one from {@link Tasks#worker}, give it handlers, and then call {@link #run} or
 * {@link #start}. It gets only the jobs whose task has a handler here. Thread-safe.
 *
 * <p>After each job, the worker restores the thread's SLF4J MDC and clears its interrupt flag. Reset your own thread-locals in the {@link #setHook
 * hook}.
 */
public final class Worker implements AutoCloseable {
  private final Tasks tasks;
  private final Subscription subscription = new Subscription(JobQueue.SUBSCRIBER).setStart("earliest").setOption("ordering", "key");
  private final Handlers handlers = new Handlers();
  private final Schedules schedules;
  private boolean exitsOnHungJob;
  /** Null until it is started. */
  private volatile Startup startup;
  private volatile boolean closed;
  /** The task of the hung job that has stopped the worker, or null. */
  private volatile String hungTask;

  Worker(Tasks tasks) {
    this.tasks = tasks;
    schedules = new Schedules(tasks, handlers);
  }

  /** Sets the handler of a task. A task has at most one. */
  public <T> Worker handle(Task<T> task, TaskHandler<T> handler) {
    Objects.requireNonNull(handler, "handler");
    return handle(task, (argument, message) -> handler.run(argument));
  }

  /** Sets a handler that also reads its message. */
  public <T> Worker handle(Task<T> task, TaskHandler.WithMessage<T> handler) {
    return configure(() -> handlers.add(own(task), Objects.requireNonNull(handler, "handler")));
  }

  /**
   * Adds a schedule, which is declared when the worker starts. It has the task's name, so a task has at most one. For more, such as one per
   * customer, {@link Task#enqueue enqueue} them with a name. If it is cancelled or truncated, the worker declares it again within about 20 s.
   */
  public <T> Worker schedule(Task<T> task, T argument, JobOptions options) {
    return configure(() -> schedules.add(own(task), argument, options));
  }

  /** Sets the one hook that wraps every job. */
  public Worker setHook(TaskHook hook) {
    return configure(() -> handlers.setHook(Objects.requireNonNull(hook, "hook")));
  }

  /** See {@link Subscription#setConcurrency}. */
  public Worker setConcurrency(int jobs) {
    return configure(() -> subscription.setConcurrency(jobs));
  }

  /** See {@link Subscription#setOption}. */
  public Worker setOption(String option, String value) {
    return configure(() -> subscription.setOption(option, value));
  }

  /** See {@link Subscription#setDrainTimeout}. */
  public Worker setDrainTimeout(Duration timeout) {
    return configure(() -> subscription.setDrainTimeout(timeout));
  }

  /**
   * Whether the first hung job stops the worker, although other slots are free. A job is hung if it still runs 1 s after it was given up.
   * {@link #run} then throws {@link HungJobException}. Default: false.
   *
   * <p>If you have called {@link #start} instead of {@code run}, the state becomes {@link State#STOPPED}.
   */
  public Worker setExitOnHungJob(boolean exits) {
    return configure(() -> exitsOnHungJob = exits);
  }

  /**
   * Starts the worker, for a framework that will {@link #close} it. If the broker is unavailable, this returns and the worker keeps trying.
   * A permanent error that it meets later is logged, and leaves it {@link State#STOPPED}.
   *
   * @throws HQueueException on a permanent error, such as an invalid option or a denied grant
   */
  public void start() throws HQueueException, InterruptedException {
    Startup started = begin(false);
    if (started != null) {
      started.tried.await();
      started.throwIfFailed();
    }
  }

  /**
   * Starts the worker, waits for the broker if necessary, and blocks until the worker is closed. When the JVM shuts down meanwhile, for
   * example on SIGTERM, it drains as in {@link HQueueSubscriber#awaitStop}. An interrupt closes it too.
   *
   * @throws HQueueException on a permanent error, such as an invalid option or a denied grant
   * @throws HungJobException if hung jobs fill the shared slots or those of a task. Let it end the process, so that a supervisor restarts it.
   */
  public void run() throws HQueueException, InterruptedException {
    Startup started = begin(true);
    if (started == null) {
      return;
    }
    try {
      // This also covers the wait for the broker, so that a shutdown drains the very first job.
      started.subscriber.awaitStop();
      started.throwIfFailed();
      if (hungTask != null) {
        throw new HungJobException(hungTask);
      }
    } catch (UncheckedIOException crash) {
      throw started.subscriber.getLastError();
    } finally {
      close();
    }
  }

  /**
   * For unit tests: runs one job on this thread, without a broker. The argument goes through JSON and the hook, and this is attempt 1.
   * That is the last one only if the task's policy allows no more.
   *
   * @throws Exception whatever the job throws
   */
  public <T> void call(Task<T> task, T argument) throws Exception {
    call(task, argument, 1, task.policy.getMaxAttempts().equals(OptionalInt.of(1)));
  }

  /** Like {@link #call(Task, Object)}, with the values of {@link Message#getAttempt} and {@link Message#isLastAttempt}. */
  public <T> void call(Task<T> task, T argument, int attempt, boolean isLastAttempt) throws Exception {
    Limits.require(handlers.has(own(task).getName()), "task " + task.getName() + " has no handler");
    handlers.onMessage(task.job(argument).getMessage().withAttempt(attempt, isLastAttempt));
  }

  /** For health checks. It is {@link State#CONNECTING} until the worker has reached the broker. */
  public State getState() {
    Startup started = startup;
    if (started != null) {
      return started.subscriber.getState();
    }
    return closed ? State.STOPPED : State.CONNECTING;
  }

  /** The last failure to start or stay attached, even if the worker has recovered since. Null if there has been none. */
  public HQueueException getLastError() {
    Startup started = startup;
    return started == null ? null : started.lastError();
  }

  /** Drains the worker as {@link HQueueSubscriber#stop} does, or ends its wait for the broker. It cannot be started again. */
  @Override
  public void close() {
    synchronized (this) {
      closed = true;
    }
    if (startup != null) {
      startup.stop("closed");
    }
    tasks.workers.remove(this);
  }

  /** Returns null if the worker is closed, so that a stop during the application's start-up is not lost. */
  private synchronized Startup begin(boolean isAwaited) throws HQueueException {
    if (closed) {
      return null;
    }
    checkNotStarted();
    subscription.forTasks(handlers.policies, schedules.scheduled);
    // If nothing waits for the end of the worker, nothing restarts it. It then stays, because its hung jobs may yet return.
    if (isAwaited || exitsOnHungJob) {
      subscription.stopOnHungJob(task -> hungTask = task, exitsOnHungJob);
    }
    HQueueSubscriber subscriber = tasks.queue.open().createSubscriber(subscription, Collections.singletonList(handlers));
    startup = new Startup(tasks.queue, subscriber, schedules);
    tasks.workers.add(this);
    startup.begin();
    return startup;
  }

  private synchronized Worker configure(Runnable change) {
    checkNotStarted();
    change.run();
    return this;
  }

  private void checkNotStarted() {
    if (startup != null) {
      throw new IllegalStateException("the worker has already been started");
    }
  }

  private <T> Task<T> own(Task<T> task) {
    Limits.require(task.tasks == tasks, "task " + task.getName() + " was defined by another Tasks");
    return task;
  }
}
