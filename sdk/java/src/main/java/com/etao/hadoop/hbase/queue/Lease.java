package com.etao.hadoop.hbase.queue;

/**
 * Until when the messages of a worker's stream may start. It keeps a worker that was frozen from starting messages that it may have lost.
 * Any thread may call {@link #isValid}, and the lock of the stream's {@link Replies} guards the rest.
 */
final class Lease {
  /** A broker keeps a silent worker's jobs for at least 5 heartbeat intervals. The other two allow for delays on the way. */
  private static final long STALL_INTERVALS = 3;

  private final long intervalMs;
  private final long termMs;
  private long lastSentMs;
  private long wokeMs;
  private boolean isSuspended;
  private volatile long expiresMs;

  Lease(long intervalMs, long attachedMs) {
    this.intervalMs = intervalMs;
    termMs = STALL_INTERVALS * intervalMs;
    lastSentMs = attachedMs;
    expiresMs = attachedMs + termMs;
  }

  boolean isValid() {
    return Threads.nowMs() <= expiresMs;
  }

  boolean isSuspended() {
    return isSuspended;
  }

  void noteSent() {
    long nowMs = Threads.nowMs();
    if (nowMs - lastSentMs > termMs) {
      isSuspended = true;
      wokeMs = nowMs;
    }
    lastSentMs = nowMs;
    if (!isSuspended) {
      expiresMs = nowMs + termMs;
    }
  }

  /** Returns whether this frame ends a suspension. The frames of the first interval may have waited in a buffer. */
  boolean noteReceived() {
    if (!isSuspended) {
      return false;
    }
    long nowMs = Threads.nowMs();
    if (nowMs < wokeMs + intervalMs || nowMs > lastSentMs + termMs) {
      return false;
    }
    isSuspended = false;
    expiresMs = lastSentMs + termMs;
    return true;
  }
}
