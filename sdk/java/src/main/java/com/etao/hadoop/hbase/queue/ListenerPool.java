package com.etao.hadoop.hbase.queue;

import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;

/**
 * A limited number of slots for running listeners, which subscribers get in turn. Its monitor guards it and all of its dispatchers.
 *
 * <p>The broker's call timeout keeps running while a push waits for a slot, so a push that has waited too long is answered busy. It comes
 * back after a backoff, when the slots would probably be taken again. A slot is therefore reserved for a subscriber that has none.
 */
final class ListenerPool {
  private static final long MIN_RESERVATION_MS = 2000;
  private static final long MAX_RESERVATION_MS = 60_000;

  final int size;
  final ExecutorService threads = Executors.newCachedThreadPool(Threads.named("listener"));
  private final Set<Dispatcher> turns = new LinkedHashSet<>();
  /** The timer that ends each reservation. */
  private final Map<Dispatcher, Future<?>> reservations = new HashMap<>();
  /** Since when the pushes of a dispatcher without a slot have been answered busy. */
  private final Map<Dispatcher, Long> starvedMs = new HashMap<>();
  private int free;

  ListenerPool(int size) {
    this.size = size;
    free = size;
  }

  /** Takes a slot, or else queues the dispatcher for one. */
  boolean acquire(Dispatcher dispatcher) {
    if (!endReservation(dispatcher)) {
      if (free == 0) {
        turns.add(dispatcher);
        return false;
      }
      free--;
    }
    starvedMs.remove(dispatcher);
    return true;
  }

  boolean isExhausted() {
    return free == 0;
  }

  boolean hasWaitersBesides(Dispatcher dispatcher) {
    return turns.size() > (turns.contains(dispatcher) ? 1 : 0);
  }

  void noteStarved(Dispatcher dispatcher) {
    starvedMs.putIfAbsent(dispatcher, Threads.nowMs());
  }

  /** Passes a slot on. Returns the dispatcher whose new worker the caller must run, or null. */
  Dispatcher release() {
    while (!turns.isEmpty()) {
      Dispatcher next = turns.iterator().next();
      turns.remove(next);
      if (next.needsWorker()) {
        starvedMs.remove(next);
        next.addWorker();
        if (next.needsWorker()) {
          turns.add(next);
        }
        return next;
      }
      if (starvedMs.containsKey(next)) {
        // The backoff doubles, so the current one is about as long as all earlier ones together.
        long waitMs = Math.min(MAX_RESERVATION_MS, MIN_RESERVATION_MS + Threads.nowMs() - starvedMs.get(next));
        reservations.put(next, Threads.after(waitMs, () -> releaseReserved(next)));
        return null;
      }
    }
    free++;
    return null;
  }

  /** Like {@link #release}, for a caller that cannot run a worker itself. */
  void releaseToNewThread() {
    Dispatcher next = release();
    if (next != null) {
      next.launchWorker();
    }
  }

  void forget(Dispatcher dispatcher) {
    turns.remove(dispatcher);
    starvedMs.remove(dispatcher);
    releaseReserved(dispatcher);
  }

  private synchronized void releaseReserved(Dispatcher dispatcher) {
    if (endReservation(dispatcher)) {
      releaseToNewThread();
    }
  }

  private boolean endReservation(Dispatcher dispatcher) {
    Future<?> timer = reservations.remove(dispatcher);
    if (timer != null) {
      timer.cancel(false);
    }
    return timer != null;
  }

  void close() {
    threads.shutdown();
  }
}
