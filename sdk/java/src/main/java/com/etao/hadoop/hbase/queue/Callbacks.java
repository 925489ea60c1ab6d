package com.etao.hadoop.hbase.queue;

import java.util.ArrayDeque;
import java.util.Deque;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.BooleanSupplier;
import java.util.stream.Collectors;

/** Completes the futures of settled batches, in order within a partition, on threads that hold no call and no lock. Thread-safe. */
final class Callbacks {
  private static final int MAX_THREADS = 8;
  /** Beyond this many waiting futures, the producer counts as full. */
  private static final int MAX_BACKLOG = 250_000;
  private static final ThreadLocal<Boolean> IS_INSIDE = ThreadLocal.withInitial(() -> false);

  private final Runnable onRoom;
  private final Map<Short, Deque<Batch<Delivery>>> pending = new HashMap<>();
  /** The partitions in {@code pending} that no thread is working on. */
  private final Deque<Short> ready = new ArrayDeque<>();
  private final Set<Thread> threads = new HashSet<>();
  private final AtomicLong completed = new AtomicLong();
  private volatile int backlog;

  /** {@code onRoom} runs when {@link #isFull} may have become false. */
  Callbacks(Runnable onRoom) {
    this.onRoom = onRoom;
  }

  static boolean isInside() {
    return IS_INSIDE.get();
  }

  boolean isFull() {
    return backlog > MAX_BACKLOG;
  }

  /** The caller must have some thread call {@link #run} afterwards. */
  synchronized void add(Batch<Delivery> batch) {
    if (!pending.containsKey(batch.partition)) {
      pending.put(batch.partition, new ArrayDeque<>());
      ready.add(batch.partition);
    }
    pending.get(batch.partition).add(batch);
    backlog += batch.size();
  }

  void run() {
    IS_INSIDE.set(true);
    for (Batch<Delivery> batch; (batch = take()) != null;) {
      try {
        for (Delivery delivery : batch.entries) {
          delivery.announce();
          completed.incrementAndGet();
        }
      } finally {
        if (finish(batch)) {
          onRoom.run();
        }
      }
    }
  }

  private synchronized Batch<Delivery> take() {
    if (ready.isEmpty() || threads.size() == MAX_THREADS) {
      return null;
    }
    threads.add(Thread.currentThread());
    return pending.get(ready.remove()).getFirst();
  }

  /** Returns whether the backlog was full. */
  private synchronized boolean finish(Batch<Delivery> batch) {
    boolean wasFull = isFull();
    threads.remove(Thread.currentThread());
    backlog -= batch.size();
    Deque<Batch<Delivery>> rest = pending.get(batch.partition);
    rest.remove();
    if (rest.isEmpty()) {
      pending.remove(batch.partition);
    } else {
      ready.add(batch.partition);
    }
    notifyAll();
    return wasFull;
  }

  /** Waits for the callbacks of the batches that have been added, unless none returns for {@code stallMs}. */
  synchronized void await(long stallMs, long deadlineMs) throws InterruptedException {
    List<Batch<Delivery>> newest = pending.values().stream().map(Deque::getLast).collect(Collectors.toList());
    BooleanSupplier isDone = () -> newest.stream().noneMatch(batch -> pending.containsKey(batch.partition) && pending.get(batch.partition).contains(batch));
    long seen = -1;
    while (!isInside() && seen != completed.get() && Threads.nowMs() < deadlineMs && !isDone.getAsBoolean()) {
      if (Exit.hasBegun() && threads.stream().anyMatch(Threads::isExiting)) {
        return;
      }
      seen = completed.get();
      Threads.await(this, isDone, Math.min(deadlineMs, Threads.nowMs() + stallMs));
    }
  }
}
