package com.etao.hadoop.hbase.queue;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Deque;
import java.util.HashMap;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Executor;
import java.util.concurrent.RejectedExecutionException;
import java.util.function.Predicate;

/** Runs the pushes of all of a subscriber's streams, a limited number at a time, and keeps conflicting ones apart. Thread-safe. */
final class Dispatcher {
  private final Handler handler;
  private final Executor executor;
  private final int concurrency;
  private final ThreadLocal<Boolean> inListener = ThreadLocal.withInitial(() -> false);
  /** Waiting and running pushes, by partition. */
  private final Map<Short, List<Push>> unfinished = new HashMap<>();
  /** Bounded by the brokers, each of which sends at most {@code concurrency} pushes. */
  private final Deque<Push> waiting = new ArrayDeque<>();
  private final Map<Thread, Push> running = new HashMap<>();
  private final Unacknowledged unacknowledged = new Unacknowledged();
  private int workers;
  private boolean draining;

  Dispatcher(Handler handler, Executor executor, int concurrency) {
    this.handler = handler;
    this.executor = executor;
    this.concurrency = concurrency;
  }

  void submit(Push push) {
    if (admit(push)) {
      try {
        executor.execute(this::work);
      } catch (RejectedExecutionException error) {
        rejected();
      }
    }
  }

  /** Queues or answers a push. Returns whether to start another worker. */
  private synchronized boolean admit(Push push) {
    List<Push> others = unfinished.getOrDefault(push.partition, Collections.emptyList());
    if (push.messages.isEmpty() || draining || others.stream().anyMatch(push::conflictsWith)) {
      push.stream.answer(push);
      return false;
    }
    unfinished.computeIfAbsent(push.partition, absent -> new ArrayList<>()).add(push);
    waiting.add(push);
    if (workers == concurrency) {
      return false;
    }
    workers++;
    return true;
  }

  private synchronized void rejected() {
    if (--workers == 0) {
      finishWaiting(push -> true);
    }
  }

  private void work() {
    inListener.set(true);
    for (Push push = next(null); push != null; push = next(push)) {
      if (push.consumed < push.messages.size()) {
        handler.handle(push);
      }
      // A listener that leaves the flag set must not fail the next push.
      Thread.interrupted();
    }
    inListener.remove();
  }

  /** Finishes a worker's push and takes its next one, or ends the worker. */
  private synchronized Push next(Push done) {
    if (done != null) {
      running.remove(Thread.currentThread());
      finish(done);
    }
    Push push = waiting.poll();
    if (push == null) {
      workers--;
    } else {
      push.consumed = unacknowledged.take(push);
      running.put(Thread.currentThread(), push);
    }
    return push;
  }

  private void finish(Push push) {
    List<Push> others = unfinished.get(push.partition);
    others.remove(push);
    if (others.isEmpty()) {
      unfinished.remove(push.partition);
    }
    if (push.abandoned && push.consumed > 0) {
      unacknowledged.remember(push);
    }
    push.stream.answer(push);
    notifyAll();
  }

  private void finishWaiting(Predicate<Push> which) {
    for (Iterator<Push> rest = waiting.iterator(); rest.hasNext();) {
      Push push = rest.next();
      if (which.test(push)) {
        rest.remove();
        finish(push);
      }
    }
  }

  /** Running pushes stop before their next message, and waiting ones never start. */
  synchronized void abandon(Predicate<Push> which) {
    unfinished.values().forEach(pushes -> pushes.stream().filter(which).forEach(push -> push.abandoned = true));
    finishWaiting(which);
  }

  /** From now on, pushes that have not started are answered busy. */
  synchronized void drain() {
    draining = true;
    finishWaiting(push -> true);
  }

  /** Answers for the listeners that have called {@code System.exit}. Their current messages come again. */
  synchronized void finishExiting() {
    for (Thread thread : new ArrayList<>(running.keySet())) {
      if (Threads.isExiting(thread)) {
        finish(running.remove(thread));
      }
    }
  }

  /** Returns false if a listener is still running at the deadline. */
  synchronized boolean awaitIdle(long deadlineMs) throws InterruptedException {
    for (long leftMs; !unfinished.isEmpty() && (leftMs = deadlineMs - Threads.nowMs()) > 0;) {
      wait(leftMs);
    }
    return unfinished.isEmpty();
  }

  boolean isInListener() {
    return inListener.get();
  }
}
