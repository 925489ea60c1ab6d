package com.etao.hadoop.hbase.queue;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.concurrent.ThreadFactory;
import java.util.function.Consumer;

/** Passes items to application code in order, on a thread that exists only while there are items. Adding never blocks. Thread-safe. */
final class Mailbox<T> {
  private static final int CAPACITY = 1024;

  private final ThreadFactory threads;
  private final Consumer<T> recipient;
  /** The first item stays here while it is being delivered. */
  private final Deque<T> items = new ArrayDeque<>();
  private boolean delivering;

  /** The recipient must not throw. */
  Mailbox(String role, Consumer<T> recipient) {
    threads = Threads.named(role);
    this.recipient = recipient;
  }

  /** Returns false if the recipient is too far behind, or no thread can be started. */
  synchronized boolean offer(T item) {
    if (!delivering) {
      try {
        threads.newThread(this::deliver).start();
      } catch (OutOfMemoryError error) {
        return false;
      }
      delivering = true;
      Exit.retain();
    }
    return items.size() < CAPACITY && items.add(item);
  }

  /** Waits until all items are delivered, and returns those that were not delivered in time. */
  synchronized List<T> awaitEmpty(long timeoutMs) throws InterruptedException {
    Threads.await(this, items::isEmpty, Threads.nowMs() + timeoutMs);
    return new ArrayList<>(items);
  }

  private void deliver() {
    for (T item = next(false); item != null; item = next(true)) {
      recipient.accept(item);
      Thread.interrupted();
    }
  }

  private synchronized T next(boolean hasDelivered) {
    if (hasDelivered) {
      items.remove();
    }
    if (items.isEmpty()) {
      delivering = false;
      Exit.release();
      notifyAll();
    }
    return items.peek();
  }
}
