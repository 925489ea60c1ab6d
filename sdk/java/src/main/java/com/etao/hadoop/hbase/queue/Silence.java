package com.etao.hadoop.hbase.queue;

/** Notices that nothing moves on a connection. It counts ticks instead of reading a clock, so a stall of this process is not silence. Thread-safe. */
final class Silence {
  /** The patience of a call that is not repeated, which waits until its timeout. */
  static final int UNLIMITED = Integer.MAX_VALUE;
  /** Longer than the 2 s for which a broker holds a put while its partition has no owner. */
  static final int FIRST_PATIENCE_MS = 3000;
  /** A stall of this process uses up one tick, which must be a small part of the patience. */
  private static final int TICK_MS = 250;

  private final Runnable onSilence;
  private int patienceMs = UNLIMITED;
  private long quietMs;
  private boolean isTicking;

  /** {@code onSilence} must not block. */
  Silence(Runnable onSilence) {
    this.onSilence = onSilence;
  }

  /** The patience doubles with each silent try, so that a slow broker still succeeds. */
  static int patienceMs(int silences) {
    return (int) Math.min(UNLIMITED, FIRST_PATIENCE_MS * Math.pow(2, silences));
  }

  /** Starts to count, or starts again because something has moved. */
  synchronized void restart(int ms) {
    patienceMs = ms;
    // Part of the current tick has passed already.
    quietMs = isTicking ? -TICK_MS : 0;
    scheduleTick();
  }

  synchronized void stop() {
    patienceMs = UNLIMITED;
  }

  private void scheduleTick() {
    if (!isTicking && patienceMs != UNLIMITED) {
      Threads.after(TICK_MS, this::tick);
      isTicking = true;
    }
  }

  private void tick() {
    synchronized (this) {
      isTicking = false;
      quietMs += TICK_MS;
      if (quietMs < patienceMs) {
        scheduleTick();
        return;
      }
    }
    onSilence.run();
  }
}
