package com.etao.hadoop.hbase.queue;

import java.util.concurrent.ThreadFactory;
import java.util.function.LongSupplier;

/** How long a push may wait for a listener thread: a tenth of the subscriber's call timeout, which is looked up when it matters. */
final class WaitLimit implements LongSupplier {
  private static final Log LOG = new Log(HQueueSubscriber.class);
  private static final long REFRESH_MS = 60_000;
  private static final ThreadFactory THREADS = Threads.named("options");

  private final HQueue queue;
  private final String subscriber;
  private volatile long limitMs = 50;
  private long nextRefreshMs = Threads.nowMs();

  WaitLimit(HQueue queue, String subscriber) {
    this.queue = queue;
    this.subscriber = subscriber;
  }

  /** Does not block. */
  @Override
  public synchronized long getAsLong() {
    if (Threads.nowMs() >= nextRefreshMs) {
      nextRefreshMs = Threads.nowMs() + REFRESH_MS;
      THREADS.newThread(this::refresh).start();
    }
    return limitMs;
  }

  private void refresh() {
    try {
      long timeoutMs = SubscriberStatus.fetch(queue, subscriber).callTimeoutMs;
      limitMs = timeoutMs == 0 ? limitMs : timeoutMs / 10;
    } catch (HQueueException error) {
      LOG.debug("cannot read the call timeout of subscriber {}: {}", subscriber, error.getMessage());
    }
  }
}
