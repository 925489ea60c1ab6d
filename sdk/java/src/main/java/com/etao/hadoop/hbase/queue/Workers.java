package com.etao.hadoop.hbase.queue;

import java.util.ArrayDeque;
import java.util.Deque;
import java.util.concurrent.Executor;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;

/**
 * A pool in which no task waits for another to finish. Unlike a cached pool, it wakes one thread at a time, and that thread wakes the next
 * if tasks are left. A burst of short tasks from many queues therefore needs only a few threads. Thread-safe.
 */
final class Workers implements Executor, AutoCloseable {
  private static final Log LOG = new Log(Workers.class);
  private static final long KEEP_ALIVE_MS = 60_000;

  private final ThreadFactory threads;
  private final Deque<Runnable> tasks = new ArrayDeque<>();
  /** The most recently used thread comes first, so that the others can expire. */
  private final Deque<Thread> idle = new ArrayDeque<>();
  /** The thread that has been woken or started, and has not yet looked for a task. */
  private volatile Thread summoned;
  private volatile boolean closed;

  Workers(String role) {
    threads = Threads.named(role);
  }

  @Override
  public void execute(Runnable task) {
    Thread sleeper;
    synchronized (this) {
      sleeper = summon();
      tasks.add(task);
    }
    LockSupport.unpark(sleeper);
  }

  /** Returns the thread to unpark after releasing the lock, or null. */
  private Thread summon() {
    if (summoned != null) {
      return null;
    } else if (!idle.isEmpty()) {
      summoned = idle.pop();
      return summoned;
    }
    Thread thread = threads.newThread(this::work);
    thread.start();
    summoned = thread;
    return null;
  }

  private void work() {
    for (boolean isNeeded = true; isNeeded;) {
      isNeeded = runNext() || awaitSummons();
    }
  }

  /** Returns false, and counts this thread as idle, if there is no task. */
  private boolean runNext() {
    Runnable task;
    Thread sleeper = null;
    synchronized (this) {
      summoned = summoned == Thread.currentThread() ? null : summoned;
      task = tasks.poll();
      if (task == null) {
        idle.push(Thread.currentThread());
        return false;
      }
      try {
        sleeper = tasks.isEmpty() ? null : summon();
      } catch (OutOfMemoryError error) {
        LOG.debug("cannot start a thread, so tasks wait for the running ones", error);
      }
    }
    LockSupport.unpark(sleeper);
    Thread.interrupted();
    task.run();
    return true;
  }

  /** Returns false if this thread should end. */
  private boolean awaitSummons() {
    long deadlineMs = Threads.nowMs() + KEEP_ALIVE_MS;
    while (summoned != Thread.currentThread()) {
      long leftMs = deadlineMs - Threads.nowMs();
      if (closed || leftMs <= 0) {
        synchronized (this) {
          return !idle.remove(Thread.currentThread());
        }
      }
      Thread.interrupted();
      LockSupport.parkNanos(this, TimeUnit.MILLISECONDS.toNanos(leftMs));
    }
    return true;
  }

  /** From now on, threads end as soon as they are idle. Tasks are still run. */
  @Override
  public synchronized void close() {
    closed = true;
    idle.forEach(LockSupport::unpark);
  }
}
