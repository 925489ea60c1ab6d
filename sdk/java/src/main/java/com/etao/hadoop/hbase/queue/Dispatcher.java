package com.etao.hadoop.hbase.queue;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Iterator;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Executor;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.function.Predicate;

/** Runs the pushes of all of a slot group's streams, a limited number at a time, and keeps conflicting ones apart. Thread-safe. */
final class Dispatcher {
  private static final Log LOG = new Log(HQueueSubscriber.class);
  static final int MAX_CONCURRENCY = Replies.ALL_SLOTS;
  /** How long a message may wait for a thread, or behind the other messages of its push, before it goes back to the broker. */
  private static final long SLOW_MS = 200;
  private static final long SWEEP_MS = SLOW_MS / 4;
  /** The workers of all subscribers that wait in an application's executor. Executors can wrap each other, so they are not told apart. */
  private static final AtomicInteger ALL_QUEUED = new AtomicInteger();

  /** Its monitor guards the fields below. */
  final ListenerPool pool;
  final GivenUpJobs givenUp;
  private final Handler handler;
  private final Subscription subscription;
  private final Ledger ledger = new Ledger();
  /** Bounded by the brokers, each of which sends at most {@code concurrency} pushes. */
  private final Deque<Push> waiting = new ArrayDeque<>();
  private final Map<Thread, Push> running = new HashMap<>();
  /** A stream whose slots were lowered keeps an empty push in line for a thread, so that other streams cannot starve it. */
  private final Map<Replies, Push> placeholders = new HashMap<>();
  private int concurrency;
  /** Each worker holds a slot of the pool. */
  private int workers;
  /** This subscriber's part of {@link #ALL_QUEUED}. */
  private int queued;
  private boolean isSweepScheduled;
  private boolean lacksThreads;
  private boolean draining;
  private boolean retiring;

  Dispatcher(HQueue queue, Subscription subscription, Handler handler, String label, Consumer<String> onHung) {
    this.handler = handler;
    this.subscription = subscription;
    pool = subscription.usesClientThreads() ? queue.client.listeners : new ListenerPool(Integer.MAX_VALUE);
    concurrency = subscription.concurrency;
    givenUp = new GivenUpJobs(label, pool, this::slots, new RunLimits(subscription), onHung);
  }

  /** How many listeners can run at a time, as far as that is known. */
  private int slots() {
    Executor executor = subscription.executor;
    return executor instanceof ThreadPoolExecutor ? Math.min(concurrency, ((ThreadPoolExecutor) executor).getMaximumPoolSize()) : concurrency;
  }

  Orphans orphans() {
    return ledger.orphans;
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
      push.isBatch = handler.takesBatches;
      push.runsTasks = subscription.tasks != null;
      Push placeholder = placeholders.get(push.stream);
      if (push.messages.isEmpty() || draining || !ledger.admit(push, leavesHungJobs())) {
        ledger.answer(push);
        // A push that repeats a running job has abandoned it.
        noteGivenUp(false);
        return;
      } else if (placeholder != null && placeholder.isStarted) {
        finish(placeholder);
        waiting.addFirst(push);
      } else {
        waiting.add(push);
      }
      schedule();
    }
  }

  boolean needsWorker() {
    return workers < concurrency && waiting.size() > idleWorkers();
  }

  private long idleWorkers() {
    return workers - running.size() - (placeholders.isEmpty() ? 0 : placeholders.values().stream().filter(push -> push.isStarted).count());
  }

  void addWorker() {
    workers++;
  }

  private void schedule() {
    while (needsWorker() && pool.acquire(this)) {
      addWorker();
      launchWorker();
    }
    if (!waiting.isEmpty()) {
      scheduleSweep();
    }
  }

  /** One timer serves all pushes, and it runs only while one of them has a time limit ahead of it. */
  private void scheduleSweep() {
    if (!isSweepScheduled) {
      // The sweeps of all subscribers fall due together, so that they share a wake-up of the timer.
      Threads.after(SWEEP_MS - Threads.nowMs() % SWEEP_MS, this::sweep);
      isSweepScheduled = true;
    }
  }

  private void sweep() {
    synchronized (pool) {
      isSweepScheduled = false;
      running.values().stream().filter(push -> push.isAwaited() && !push.isSlow && isDue(push)).forEach(Push::split);
      Set<Replies> declining = new HashSet<>();
      for (Push push : new ArrayList<>(waiting)) {
        if (!push.messages.isEmpty() && isDue(push) && waiting.remove(push)) {
          giveBack(push, declining.add(push.stream));
        }
      }
    }
  }

  private boolean isDue(Push push) {
    boolean isDue = Threads.nowMs() - push.sinceMs >= SLOW_MS;
    if (!isDue) {
      scheduleSweep();
    }
    return isDue;
  }

  /** {@code isFirst} is false if this sweep has already counted the running pushes of the stream. */
  private void giveBack(Push push, boolean isFirst) {
    if (!placeholders.containsKey(push.stream)) {
      waiting.add(placeholders.computeIfAbsent(push.stream, Push::new));
    }
    if (isFirst && !placeholders.get(push.stream).isStarted) {
      push.stream.setSlots(ledger.awaited(push.stream, other -> other.isStarted).size());
    }
    push.isGivenBack = true;
    finish(push);
  }

  /** Raises the slots of a placeholder's stream, and briefly keeps this thread free for the push that may follow. */
  private void holdThread(Push placeholder) {
    placeholder.isStarted = true;
    placeholder.stream.setSlots(Replies.ALL_SLOTS);
    try {
      Threads.await(pool, () -> placeholders.get(placeholder.stream) != placeholder, Threads.nowMs() + SLOW_MS);
    } catch (InterruptedException error) {
      Thread.currentThread().interrupt();
    }
    finish(placeholder);
  }

  /** The application's executor may block, or run the task on the calling thread, so it is called on a thread of the pool. */
  void launchWorker() {
    execute(pool.threads, subscription.executor == null ? this::work : this::queueWorker);
  }

  private void queueWorker() {
    countQueued(1);
    boolean isAccepted = execute(subscription.executor, () -> {
      countQueued(-1);
      work();
    });
    if (!isAccepted) {
      countQueued(-1);
    }
  }

  /** A subscriber that is draining has no further use for a thread, and its executor may never run its workers. */
  private void countQueued(int change) {
    synchronized (pool) {
      int count = draining ? 0 : queued + change;
      ALL_QUEUED.addAndGet(count - queued);
      queued = count;
    }
  }

  /** Whether another subscriber may be waiting for this thread. */
  private boolean hasRivals() {
    return subscription.executor == null ? pool.hasWaitersBesides(this) : ALL_QUEUED.get() > queued;
  }

  /** Returns whether the executor has accepted the worker. */
  private boolean execute(Executor executor, Runnable worker) {
    try {
      executor.execute(worker);
      return true;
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
      return false;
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
        boolean yields = push != null && hasRivals();
        if (push != null) {
          // A drain may have answered for a hung job already.
          if (running.remove(Thread.currentThread()) != null) {
            finish(push);
          }
          // The flag must not reach the thread's next push or task. The SDK sets it only under this lock, while the thread is in `running`.
          Thread.interrupted();
        }
        push = yields || workers > concurrency ? null : waiting.poll();
        for (; push != null && push.messages.isEmpty(); push = waiting.poll()) {
          holdThread(push);
        }
        if (push == null) {
          workers--;
          schedule();
          return pool.release();
        }
        ledger.start(push);
        running.put(Thread.currentThread(), push);
      }
      if (!push.isConsumed()) {
        handler.handle(push, this::reportProgress);
      }
    }
  }

  private void reportProgress(Push push) {
    if (push.isPartialResultDue()) {
      synchronized (pool) {
        push.sendPartialResult();
      }
    }
  }

  private void finish(Push push) {
    if (!push.messages.isEmpty()) {
      givenUp.remove(push);
      ledger.finish(push);
    } else if (placeholders.remove(push.stream, push) && !push.isStarted) {
      push.stream.setSlots(Replies.ALL_SLOTS);
    }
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

  /** Applies a broker's frame. An abandoned push stops before its next message, or never starts. */
  void update(Replies stream, Set<Long> cancelled, Set<Long> moved) {
    synchronized (pool) {
      ledger.update(stream, cancelled, moved);
      finishWaiting(Push::mustStop);
      if (!cancelled.isEmpty()) {
        noteGivenUp(true);
        running.forEach((thread, push) -> {
          if (cancelled.contains(push.id) && (push.isOrphan() || push.stream == stream)) {
            thread.interrupt();
          }
        });
      }
    }
  }

  private void noteGivenUp(boolean isCancelled) {
    running.values().stream().filter(push -> push.job.isAbandoned).forEach(push -> givenUp.add(push, isCancelled));
  }

  /** {@code isOrderly} says that the broker has closed the stream without an error. */
  void lose(Replies stream, boolean isOrderly) {
    synchronized (pool) {
      ledger.lose(stream, isOrderly);
      finishWaiting(push -> push.stream == stream);
    }
  }

  /** From now on, messages that have not started are answered busy. */
  void drain() {
    synchronized (pool) {
      draining = true;
      countQueued(0);
      running.values().forEach(push -> push.job.isStopping = true);
      finishWaiting(push -> true);
      pool.forget(this);
    }
  }

  /** Hung jobs are going to stop the subscriber. */
  void retire() {
    synchronized (pool) {
      retiring = true;
    }
  }

  /** Whether the process is replaced after a hang, so that a hung job is left to the next one. */
  private boolean leavesHungJobs() {
    // A retry can arrive between the hang and the call of retire.
    return retiring || subscription.stopsAtFirstHang || (subscription.onHungJob != null && givenUp.isBlocked());
  }

  /** Answers for the listeners that have called {@code System.exit}, and for hung ones if those stop the subscriber. Their current messages come again. */
  void finishStuck() {
    synchronized (pool) {
      for (Thread thread : new ArrayList<>(running.keySet())) {
        if (Threads.isExiting(thread) || (leavesHungJobs() && givenUp.isHung(running.get(thread)))) {
          finish(running.remove(thread));
        }
      }
    }
  }

  /** The running pushes that are not hung. */
  Set<Push> healthyJobs() {
    synchronized (pool) {
      Set<Push> jobs = new HashSet<>(running.values());
      jobs.removeIf(givenUp::isHung);
      return jobs;
    }
  }

  /** Returns false if a listener is still running at the deadline. */
  boolean awaitIdle(long deadlineMs) throws InterruptedException {
    synchronized (pool) {
      return Threads.await(pool, ledger::isEmpty, deadlineMs);
    }
  }

  /** Acknowledges what the running pushes have consumed so far, without waiting for their current messages. */
  void answerRunning() {
    synchronized (pool) {
      running.values().forEach(push -> {
        push.job.isAbandoned = true;
        ledger.answer(push);
      });
    }
  }

  /** Interrupts the listeners that are still running on the SDK's threads. */
  void close() {
    synchronized (pool) {
      drain();
      if (subscription.executor == null) {
        running.keySet().forEach(Thread::interrupt);
      }
      if (!subscription.usesClientThreads()) {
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
