package com.etao.hadoop.hbase.queue;

import java.util.Iterator;
import java.util.LinkedHashSet;
import java.util.Set;

/** A limited number of slots for running listeners, which subscribers get in turn. Its monitor guards it and all of its dispatchers. */
final class ListenerPool {
  final int size;
  final Workers threads = new Workers("listener");
  private final Set<Dispatcher> turns = new LinkedHashSet<>();
  private int free;
  /** How many slots are held by jobs that were given up and have not stopped. */
  int hung;

  ListenerPool(int size) {
    this.size = size;
    free = size;
  }

  /** Takes a slot, or else queues the dispatcher for one. */
  boolean acquire(Dispatcher dispatcher) {
    if (free == 0) {
      turns.add(dispatcher);
      return false;
    }
    free--;
    turns.remove(dispatcher);
    return true;
  }

  boolean hasWaitersBesides(Dispatcher dispatcher) {
    return !turns.isEmpty() && turns.stream().anyMatch(other -> other != dispatcher && other.needsWorker());
  }

  /** Passes a slot on. Returns the dispatcher whose new worker the caller must run, or null. */
  Dispatcher release() {
    for (Iterator<Dispatcher> line = turns.iterator(); line.hasNext();) {
      Dispatcher next = line.next();
      line.remove();
      if (next.needsWorker()) {
        next.addWorker();
        if (next.needsWorker()) {
          turns.add(next);
        }
        return next;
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
  }

  void close() {
    threads.close();
  }
}
