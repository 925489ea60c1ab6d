package com.etao.hadoop.hbase.queue;

import java.net.SocketTimeoutException;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;

/** Tells a frozen broker from a slow call, by pinging the broker on another connection. Thread-safe. */
final class Watchdog {
  static final int PATIENCE_MS = 2500;
  /** How long a call waits before its broker is pinged, and the pause between pings. */
  private static final long CHECK_MS = 500;
  private static final ThreadFactory THREADS = Threads.named("watchdog");

  private final Dialer dialer;
  /** Since when each connection has been waiting, oldest first. Each broker in this map has a thread. */
  private final Map<String, Map<Connection, Long>> waiting = new HashMap<>();

  Watchdog(Dialer dialer) {
    this.dialer = dialer.withTimeouts(PATIENCE_MS);
  }

  /** Until {@link #remove}, the connection is abandoned if its broker turns out to be silent. */
  synchronized void add(Connection connection) {
    if (!waiting.containsKey(connection.address)) {
      THREADS.newThread(() -> watch(connection.address)).start();
      waiting.put(connection.address, new LinkedHashMap<>());
    }
    waiting.get(connection.address).put(connection, Threads.nowMs());
  }

  synchronized void remove(Connection connection) {
    waiting.get(connection.address).remove(connection);
  }

  private void watch(String address) {
    Connection probe = null;
    for (long waitedMs = 0; waitedMs >= 0; waitedMs = longestWaitMs(address)) {
      if (waitedMs >= CHECK_MS) {
        try {
          probe = probe == null || probe.isClosed() ? dialer.dial(address) : probe;
          probe.call("ping", out -> { }, null);
        } catch (HQueueException error) {
          // A broker that refuses the ping or its connection is not frozen.
          if (isTimeout(error)) {
            abandon(address);
          }
        }
      }
      LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(waitedMs < CHECK_MS ? CHECK_MS - waitedMs : CHECK_MS));
    }
    if (probe != null) {
      probe.close();
    }
  }

  /** Returns -1, and forgets the broker, if no connection is waiting for it. */
  private synchronized long longestWaitMs(String address) {
    if (waiting.get(address).isEmpty()) {
      waiting.remove(address);
      return -1;
    }
    return Threads.nowMs() - waiting.get(address).values().iterator().next();
  }

  private synchronized void abandon(String address) {
    waiting.get(address).keySet().forEach(connection -> connection.abandon(PATIENCE_MS));
  }

  private static boolean isTimeout(Throwable error) {
    return error != null && (error instanceof SocketTimeoutException || isTimeout(error.getCause()));
  }
}
