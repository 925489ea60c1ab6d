package com.etao.hadoop.hbase.queue;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * The SDK's shutdown hook. It closes no producer or client, because the hooks of a framework run at the same time and may still use them.
 * It is registered only while it is needed, so that a container can unload the SDK.
 */
final class Exit {
  /** The started subscribers, and the producers that have unsent messages or unlogged failures. */
  static final Set<HQueueSubscriber> SUBSCRIBERS = ConcurrentHashMap.newKeySet();
  static final Set<Outbox> OUTBOXES = ConcurrentHashMap.newKeySet();
  static final Set<Drops> DROPS = ConcurrentHashMap.newKeySet();
  private static final long FLUSH_MS = 10_000;
  /** How many threads are in {@code run} or {@code awaitStop}. Without one, stopping the subscribers is left to the host. */
  private static final AtomicInteger RUNNERS = new AtomicInteger();

  private static Thread hook;
  private static int users;
  private static volatile boolean begun;
  private static volatile boolean late;

  private Exit() {}

  static synchronized void retain() {
    if (users++ == 0 && hook == null) {
      hook = new Thread(Exit::shutDown, "hqueue-shutdown");
      try {
        Runtime.getRuntime().addShutdownHook(hook);
      } catch (IllegalStateException shuttingDown) {
        begun = true;
        late = true;
      }
    }
  }

  static synchronized void release() {
    if (--users == 0) {
      try {
        Runtime.getRuntime().removeShutdownHook(hook);
        hook = null;
      } catch (IllegalStateException shuttingDown) {
        begun = true;
      }
    }
  }

  /** Until {@link #endRun}, a shutdown drains all subscribers. */
  static void beginRun() {
    RUNNERS.incrementAndGet();
    retain();
  }

  static void endRun() {
    RUNNERS.decrementAndGet();
    release();
  }

  static boolean hasBegun() {
    return begun;
  }

  /** Whether a message that is sent now comes too late for the hook's flush. */
  static boolean isLate() {
    return late;
  }

  private static void shutDown() {
    begun = true;
    boolean drains = RUNNERS.get() > 0;
    try {
      if (drains) {
        drain(new ArrayList<>(SUBSCRIBERS));
      }
      late = true;
      flush(drains);
      DROPS.forEach(Drops::flush);
      Log.flush();
    } catch (InterruptedException error) {
      Thread.currentThread().interrupt();
    }
  }

  private static void drain(List<HQueueSubscriber> subscribers) {
    subscribers.forEach(subscriber -> subscriber.beginStop("the JVM is shutting down"));
    subscribers.forEach(subscriber -> subscriber.finishStop(Long.MAX_VALUE));
  }

  /** Listeners may have relayed messages that are acknowledged by now, so after a drain the producers get their full time for retries. */
  private static void flush(boolean hasDrained) throws InterruptedException {
    long startMs = Threads.nowMs();
    Map<Outbox, Long> targets = new HashMap<>();
    OUTBOXES.forEach(outbox -> targets.put(outbox, outbox.lastNumber()));
    for (Outbox outbox : targets.keySet()) {
      if (hasDrained && !outbox.awaitSettled(targets.get(outbox), () -> startMs + FLUSH_MS)) {
        outbox.logWaitingAtExit();
      }
    }
    for (Outbox outbox : targets.keySet()) {
      long deadlineMs = startMs + (hasDrained ? outbox.stallTimeoutMs : FLUSH_MS);
      if (!outbox.awaitSettled(targets.get(outbox), () -> deadlineMs)) {
        outbox.logDroppedAtExit();
      }
      outbox.callbacks.await(Producer.CALLBACK_MS, deadlineMs);
    }
  }
}
