package com.etao.hadoop.hbase.queue;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Deque;
import java.util.List;

/** What a consumer has yet to send on one stream, and the results that it has recently sent there. Thread-safe. */
final class Replies {
  /** The most slots of a worker. In a frame, this many leave its registration as the only limit. */
  static final int ALL_SLOTS = 10_000;
  /** Keeps a frame under 1 MiB even if every result has the longest reason and trace. */
  private static final int MAX_RESULTS = 128;

  /** Null until the broker has accepted the attach. It is set before the stream is served. */
  volatile Lease lease;
  /** Running jobs and lists of finished ones precede the results. Each may have enough ids to fill a frame, so it has its own. */
  private final Deque<Encoder.Fields> leadingFrames = new ArrayDeque<>();
  private final Deque<Encoder.Fields> results = new ArrayDeque<>();
  private ResultList recent = ResultList.recent();
  private int slots = ALL_SLOTS;
  private int announcedSlots = ALL_SLOTS;
  private boolean detachDue;
  private boolean isLeaving;
  private boolean isClosed;
  private Runnable onDue = this::notifyAll;

  /** For a writer that serves many streams, and so cannot {@link #await} one. The action runs under this object's lock. */
  synchronized void whenDue(Runnable action) {
    onDue = action;
    signalIfDue();
  }

  synchronized void signalIfDue() {
    if (isDue()) {
      onDue.run();
    }
  }

  private boolean isDue() {
    return !leadingFrames.isEmpty() || !results.isEmpty() || wantedSlots() != announcedSlots || detachDue;
  }

  /** Without slots, the broker does not push again at once what a suspended worker gives back. */
  private int wantedSlots() {
    return lease != null && lease.isSuspended() ? 0 : slots;
  }

  synchronized void noteReceived() {
    if (lease != null && lease.noteReceived()) {
      signalIfDue();
    }
  }

  synchronized void name(Encoder.Fields job) {
    leadingFrames.add(out -> out.structs(FieldIds.CONSUMER_FRAME_RUNNING, Collections.singletonList(job), fields -> fields));
    onDue.run();
  }

  /** Sends the results of other streams. */
  synchronized void reportFinished(List<FinishedJobs> report) {
    if (!report.isEmpty()) {
      leadingFrames.add(out -> out.structs(FieldIds.CONSUMER_FRAME_FINISHED, report, jobs -> jobs));
      onDue.run();
    }
  }

  /** Keeps results, in case the stream ends before the broker has stored them. */
  void remember(List<FinishedJobs> finished) {
    if (!finished.isEmpty()) {
      synchronized (this) {
        recent.add(finished, Threads.nowMs());
      }
    }
  }

  synchronized ResultList takeRecent() {
    ResultList taken = recent;
    recent = ResultList.recent();
    return taken;
  }

  synchronized void report(Encoder.Fields result) {
    results.add(result);
    onDue.run();
  }

  synchronized void setSlots(int count) {
    slots = count;
    signalIfDue();
  }

  synchronized void detach() {
    isLeaving = true;
    detachDue = true;
    onDue.run();
  }

  /** Whether the detach and everything else has been sent. */
  synchronized boolean hasDetached() {
    return isLeaving && !isDue();
  }

  synchronized void close() {
    isClosed = true;
    notifyAll();
  }

  /** Waits for something to send. */
  synchronized void await(long timeoutMs) throws InterruptedException {
    if (!isDue() && !isClosed) {
      wait(timeoutMs);
    }
  }

  /** Returns a heartbeat if there is nothing to send. */
  synchronized Encoder.Fields nextFrame() {
    if (lease != null) {
      lease.noteSent();
    }
    if (!leadingFrames.isEmpty()) {
      return leadingFrames.remove();
    }
    List<Encoder.Fields> ready = new ArrayList<>();
    while (!results.isEmpty() && ready.size() < MAX_RESULTS) {
      ready.add(results.remove());
    }
    boolean detach = detachDue;
    int wanted = wantedSlots();
    boolean announces = wanted != announcedSlots;
    detachDue = false;
    announcedSlots = wanted;
    return out -> {
      if (!ready.isEmpty()) {
        out.structs(FieldIds.CONSUMER_FRAME_RESULTS, ready, fields -> fields);
      }
      if (detach) {
        out.bool(FieldIds.CONSUMER_FRAME_DETACH, true);
      }
      if (announces) {
        out.i32(FieldIds.CONSUMER_FRAME_SLOTS, wanted);
      }
    };
  }
}
