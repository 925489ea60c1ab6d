package com.etao.hadoop.hbase.queue;

import java.util.concurrent.Future;

/** Reports a producer's failed messages: the first at once, and then the total of each interval. Thread-safe. */
final class Drops {
  private static final Log LOG = new Log(Producer.class);
  private static final long INTERVAL_MS = 10_000;

  private final HQueue queue;
  private boolean combining;
  private long count;
  private HQueueException last;
  private long nextMs = Threads.nowMs();
  /** Null unless failures are waiting for the end of the interval. */
  private Future<?> timer;

  Drops(HQueue queue) {
    this.queue = queue;
  }

  synchronized void add(int messages, HQueueException error) {
    count += messages;
    last = error;
    if (combining) {
      return;
    }
    if (Threads.nowMs() >= nextMs) {
      flush();
    } else if (timer == null) {
      timer = Threads.after(nextMs - Threads.nowMs(), this::flush);
      Exit.DROPS.add(this);
      Exit.retain();
    }
  }

  /** Reports all that {@code failures} adds in one line. */
  synchronized void combine(Runnable failures) {
    combining = true;
    try {
      failures.run();
    } finally {
      combining = false;
      flush();
    }
  }

  synchronized void flush() {
    if (count > 0) {
      String text = "dropped " + count + (count == 1 ? " message" : " messages") + " for queue " + queue.name + ": " + last.getMessage();
      LOG.error("{}", text);
      queue.client.report(last.withMessage(text));
      count = 0;
      nextMs = Threads.nowMs() + INTERVAL_MS;
    }
    if (timer != null) {
      timer.cancel(false);
      timer = null;
      Exit.DROPS.remove(this);
      Exit.release();
    }
  }
}
