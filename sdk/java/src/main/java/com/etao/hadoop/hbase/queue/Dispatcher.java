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
import java.util.function.LongSupplier;
import java.util.function.Predicate;

/** Runs the pushes of all of a subscriber's streams, a limited number at a time, and keeps conflicting ones apart. Thread-safe. */
final class Dispatcher {
  private static final Log LOG = new Log(HQueueSubscriber.class);
  private static final int MAX_CONCURRENCY = 256;

  /** Its monitor guards the fields below. */
  final ListenerPool pool;
  private final Handler handler;
  private final Subscription subscription;
  private final LongSupplier waitLimitMs;
  /** Waiting and running pushes, by partition. */
  private final Map<Short, List<Push>> unfinished = new HashMap<>();
  /** Bounded by the brokers, each of which sends at most {@code concurrency} pushes. */
  private final Deque<Push> waiting = new ArrayDeque<>();
  private final Map<Thread, Push> running = new HashMap<>();
  private final Unacknowledged unacknowledged = new Unacknowledged();
  private int concurrency;
  /** Each worker holds a slot of the pool. */
  private int workers;
  private boolean isExpiryScheduled;
  private boolean lacksThreads;
  private boolean draining;

  Dispatcher(HQueue queue, Subscription subscription, Handler handler) {
    this.handler = handler;
    this.subscription = subscription;
    pool = subscription.executor == null ? queue.client.listeners : new ListenerPool(Integer.MAX_VALUE);
    waitLimitMs = new WaitLimit(queue, subscription.name);
    concurrency = subscription.concurrency;
  }

  /** Applies the broker's number, unless the application has chosen one. */
  void suggestConcurrency(int pushes) {
    synchronized (pool) {
      if (subscription.concurrencyIsDefault && pushes > 0) {
        concurrency = Math.min(pushes, MAX_CONCURRENCY);
        schedule();
      }
    }
  }

  /** Queues or answers a push. */
  void submit(Push push) {
    synchronized (pool) {
      List<Push> others = unfinished.getOrDefault(push.partition, Collections.emptyList());
      if (push.messages.isEmpty() || draining || others.stream().anyMatch(push::conflictsWith)) {
        push.stream.answer(push);
      } else {
        unfinished.computeIfAbsent(push.partition, absent -> new ArrayList<>()).add(push);
        waiting.add(push);
        schedule();
      }
    }
  }

  boolean needsWorker() {
    return workers < concurrency && waiting.size() > workers - running.size();
  }

  void addWorker() {
    workers++;
  }

  private void schedule() {
    while (needsWorker() && pool.acquire(this)) {
      addWorker();
      launchWorker();
    }
    if (!isExpiryScheduled && isHeldUp()) {
      Threads.after(Math.max(1, waitLeftMs()), this::expire);
      isExpiryScheduled = true;
    }
  }

  /** Whether a push is waiting because of the pool's limit. */
  private boolean isHeldUp() {
    return pool.isExhausted() && waiting.size() > workers - running.size();
  }

  private void expire() {
    synchronized (pool) {
      isExpiryScheduled = false;
      while (isHeldUp() && waitLeftMs() <= 0) {
        Push push = waiting.remove();
        finish(push);
        if (workers == 0) {
          pool.noteStarved(this, push.arrivedMs);
        }
      }
      schedule();
    }
  }

  private long waitLeftMs() {
    return waiting.getFirst().arrivedMs + waitLimitMs.getAsLong() - Threads.nowMs();
  }

  /** The application's executor may block, or run the task on the calling thread, so it is called on a thread of the pool. */
  void launchWorker() {
    execute(pool.threads, subscription.executor == null ? this::work : () -> execute(subscription.executor, this::work));
  }

  private void execute(Executor executor, Runnable worker) {
    try {
      executor.execute(worker);
    } catch (RuntimeException | Error error) {
      synchronized (pool) {
        if (!lacksThreads) {
          LOG.warn("subscriber {} cannot start a listener, and answers busy whenever that happens", subscription.name, error);
          lacksThreads = true;
        }
        // The remaining workers take over if it is the application's executor that is full.
        if (--workers == 0 || executor == pool.threads) {
          finishWaiting(push -> true);
        }
        pool.releaseToNewThread();
      }
    }
  }

  private void work() {
    for (Dispatcher current = this; current != null;) {
      current = current.takeTurn();
    }
  }

  /** Runs pushes until none is left or another subscriber needs the slot. Returns the dispatcher that gets this thread next, if any. */
  private Dispatcher takeTurn() {
    for (Push push = null;;) {
      synchronized (pool) {
        boolean yields = push != null && pool.hasWaitersBesides(this);
        if (push != null) {
          finish(running.remove(Thread.currentThread()));
          // A listener that leaves the flag set must not fail the next push.
          Thread.interrupted();
        }
        push = yields || workers > concurrency ? null : waiting.poll();
        if (push == null) {
          workers--;
          schedule();
          return pool.release();
        }
        push.consumed = unacknowledged.take(push);
        running.put(Thread.currentThread(), push);
      }
      if (push.consumed < push.messages.size()) {
        handler.handle(push);
      }
    }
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
    pool.notifyAll();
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
  void abandon(Predicate<Push> which) {
    synchronized (pool) {
      unfinished.values().stream().flatMap(List::stream).filter(which).forEach(push -> {
        push.abandoned = true;
        push.mustStop = true;
      });
      finishWaiting(which);
    }
  }

  /** From now on, messages that have not started are answered busy. */
  void drain() {
    synchronized (pool) {
      draining = true;
      running.values().forEach(push -> push.mustStop = true);
      finishWaiting(push -> true);
      pool.forget(this);
    }
  }

  /** Answers for the listeners that have called {@code System.exit}. Their current messages come again. */
  void finishExiting() {
    synchronized (pool) {
      for (Thread thread : new ArrayList<>(running.keySet())) {
        if (Threads.isExiting(thread)) {
          finish(running.remove(thread));
        }
      }
    }
  }

  /** Returns false if a listener is still running at the deadline. */
  boolean awaitIdle(long deadlineMs) throws InterruptedException {
    synchronized (pool) {
      return Threads.await(pool, unfinished::isEmpty, deadlineMs);
    }
  }

  /** Acknowledges what the running pushes have consumed so far, without waiting for their current messages. */
  void answerRunning() {
    synchronized (pool) {
      running.values().forEach(push -> push.stream.answer(push));
    }
  }

  /** Interrupts the listeners that are still running on the SDK's threads. */
  void close() {
    synchronized (pool) {
      drain();
      if (subscription.executor == null) {
        running.keySet().forEach(Thread::interrupt);
      } else {
        pool.close();
      }
    }
  }

  boolean isInListener() {
    synchronized (pool) {
      return running.containsKey(Thread.currentThread());
    }
  }
}
