package com.etao.hadoop.hbase.queue;

import java.util.HashMap;
import java.util.HashSet;
import java.util.Iterator;
import java.util.LinkedHashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Future;

/**
 * A limited number of slots for running listeners, which subscribers get in turn. Its monitor guards it and all of its dispatchers.
 *
 * <p>Without the worker protocol, the call timeout runs while a push waits for a slot, so one that has waited too long is answered busy.
 * It comes back after a backoff. Meanwhile a subscriber without a slot keeps its place in line, and others use the slots. That is not enough
 * if slots come free more rarely than a push can wait, so in that case one is reserved for it.
 */
final class ListenerPool {
  private static final long MIN_RESERVATION_MS = 2000;
  private static final long MAX_RESERVATION_MS = 60_000;

  final int size;
  final Workers threads = new Workers("listener");
  private final Set<Dispatcher> turns = new LinkedHashSet<>();
  /** The timer that ends each reservation. */
  private final Map<Dispatcher, Future<?>> reservations = new HashMap<>();
  /** Since when the pushes of a dispatcher without a slot have been answered busy. */
  private final Map<Dispatcher, Long> starvedMs = new HashMap<>();
  /** The starved dispatchers for which a slot is reserved when their turn comes. */
  private final Set<Dispatcher> claims = new HashSet<>();
  private long releasedMs = Long.MIN_VALUE;
  private int free;
  /** How many slots are held by jobs that were given up and have not stopped. */
  int hung;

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
    leaveLine(dispatcher);
    return true;
  }

  boolean isExhausted() {
    return free == 0;
  }

  boolean hasWaitersBesides(Dispatcher dispatcher) {
    return !turns.isEmpty() && turns.stream().anyMatch(other -> other != dispatcher && (other.needsWorker() || claims.contains(other)));
  }

  void noteStarved(Dispatcher dispatcher, long waitedSinceMs) {
    starvedMs.putIfAbsent(dispatcher, Threads.nowMs());
    if (releasedMs <= waitedSinceMs) {
      claims.add(dispatcher);
    } else {
      claims.remove(dispatcher);
    }
  }

  /** Passes a slot on. Returns the dispatcher whose new worker the caller must run, or null. */
  Dispatcher release() {
    releasedMs = Threads.nowMs();
    for (Iterator<Dispatcher> line = turns.iterator(); line.hasNext();) {
      Dispatcher next = line.next();
      if (next.needsWorker()) {
        leaveLine(next);
        next.addWorker();
        if (next.needsWorker()) {
          turns.add(next);
        }
        return next;
      }
      if (claims.remove(next)) {
        line.remove();
        // The backoff doubles, so the current one is about as long as all earlier ones together.
        long waitMs = Math.min(MAX_RESERVATION_MS, MIN_RESERVATION_MS + Threads.nowMs() - starvedMs.get(next));
        reservations.put(next, Threads.after(waitMs, () -> releaseReserved(next)));
        return null;
      }
      if (!starvedMs.containsKey(next)) {
        line.remove();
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
    leaveLine(dispatcher);
    releaseReserved(dispatcher);
  }

  private void leaveLine(Dispatcher dispatcher) {
    turns.remove(dispatcher);
    starvedMs.remove(dispatcher);
    claims.remove(dispatcher);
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
    threads.close();
  }
}
