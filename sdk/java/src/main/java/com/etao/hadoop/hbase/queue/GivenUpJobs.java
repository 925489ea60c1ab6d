package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.util.HashSet;
import java.util.Set;
import java.util.function.Consumer;
import java.util.function.IntSupplier;

/** A worker's jobs that were given up while their listeners ran, and that have not returned. The pool's monitor guards it. */
final class GivenUpJobs {
  private static final Log LOG = new Log(HQueueSubscriber.class);
  /** A listener gets this long to return before it counts as hung, so that one that stops promptly fails no health check. */
  private static final long HUNG_MS = 1000;

  private final String label;
  private final ListenerPool pool;
  private final IntSupplier slots;
  private final RunLimits limits;
  /** It gets the task of each job that hangs, and is called without the lock. */
  private final Consumer<String> onHung;
  private final Set<Push> running = new HashSet<>();
  private final Set<Push> hung = new HashSet<>();

  GivenUpJobs(String label, ListenerPool pool, IntSupplier slots, RunLimits limits, Consumer<String> onHung) {
    this.label = label;
    this.pool = pool;
    this.slots = slots;
    this.limits = limits;
    this.onHung = onHung;
  }

  /** The broker cancels a job after a timeout, or for an operator. Any other job was given up because it has been pushed again. */
  void add(Push push, boolean isCancelled) {
    if (!running.add(push)) {
      return;
    }
    long runningMs = Threads.nowMs() - push.sinceMs;
    Message job = push.current();
    String task = push.currentTask();
    if (isCancelled && push.job.isLastAttempt && limits.isReached(task, runningMs)) {
      LOG.error("{}: a job was given up on its last attempt after {} ms: task {}, partition {}, id {} (job {})",
          label, runningMs, task, push.partition, job.getId(), job.jobId());
    } else {
      LOG.warn("{}: a job was given up after {} ms: partition {}, id {} (job {})", label, runningMs, push.partition, job.getId(), job.jobId());
    }
    Threads.after(HUNG_MS, () -> check(push, task));
  }

  void remove(Push push) {
    if (running.remove(push) && hung.remove(push)) {
      pool.hung--;
    }
  }

  boolean isHung(Push push) {
    return hung.contains(push);
  }

  /** Whether hung jobs, perhaps of other subscribers, fill every slot that this one could use. */
  boolean isBlocked() {
    synchronized (pool) {
      return hung.size() >= slots.getAsInt() || pool.hung >= pool.size;
    }
  }

  HQueueException blockedError() {
    return new HQueueException(Code.TIMEOUT, label + " cannot run jobs: every slot is held by a job that was given up and has not returned");
  }

  private void check(Push push, String task) {
    synchronized (pool) {
      if (!running.contains(push)) {
        return;
      }
      push.noteHung();
      hung.add(push);
      pool.hung++;
    }
    onHung.accept(task);
  }
}
