package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentLinkedDeque;

/**
 * Stores the jobs of one queue. Unlike a {@link Producer}, it holds only jobs whose callers are waiting, so it has nothing to flush, log or
 * close. It is public only because the task layer is another package. Thread-safe.
 *
 * @hidden
 */
public final class JobSender {
  /** A repeat at the end of the retry time still gets long enough for a healthy broker to answer. */
  private static final int LEAST_PATIENCE_MS = 1000;

  final HQueue queue;
  final Placement placement = new Placement();
  private final int partitions;
  private final Duration ttl;
  private final int retryForMs;
  /** The most recently used comes first, so that the broker has few producers to remember. */
  private final Deque<Numbering> spareNumberings = new ConcurrentLinkedDeque<>();
  /**
   * A lane is a partition, or -1 for jobs without a key. It is in this map while a batch has its first try, and the jobs that arrive meanwhile
   * form its next batch. Each has a waiting thread, which bounds them.
   */
  private final Map<Short, List<JobPut>> lanes = new HashMap<>();

  /** {@code partitions} and {@code ttl} apply if the queue has to be created. */
  public JobSender(HQueueClient client, String name, int partitions, Duration ttl, Duration retryFor) {
    queue = new HQueue(client, name, false, 0);
    this.partitions = partitions;
    this.ttl = ttl;
    retryForMs = Threads.millis(retryFor);
  }

  /** Stores a job. Unless it joins a batch, this uses no other thread. */
  public PutResult send(JobPut put) throws HQueueException {
    put.deadlineMs = Threads.nowMs() + retryForMs;
    int count = placement.count();
    short lane = put.key == null || count == 0 ? PutOptions.ANY_PARTITION : HQueue.partitionOf(put.key, count);
    if (!put.isNumbered()) {
      ship(Collections.singletonList(put), false, () -> { });
    } else if (!join(lane, put)) {
      ship(Collections.singletonList(put), false, () -> sendNext(lane));
    }
    return put.await();
  }

  /** Starts to store jobs in the background. Once one has failed, the later ones get no further try. */
  public void start(List<JobPut> puts) {
    long deadlineMs = Threads.nowMs() + retryForMs;
    for (JobPut put : puts) {
      put.deadlineMs = deadlineMs;
    }
    if (Thread.currentThread().isInterrupted()) {
      fail(puts, HQueueException.interrupted(null));
    } else {
      shipInBackground(puts, true, () -> { });
    }
  }

  /** Waits until the puts are settled. An interrupt fails them. */
  public static void await(List<JobPut> puts) {
    try {
      for (JobPut put : puts) {
        put.awaitSettled();
      }
    } catch (InterruptedException error) {
      fail(puts, HQueueException.interrupted(error));
    }
  }

  /** Fails the unsettled puts, from the last, so that a try that starts meanwhile leaves no gap in a key's order. */
  public static void fail(List<JobPut> puts, HQueueException error) {
    for (int index = puts.size() - 1; index >= 0; index--) {
      puts.get(index).fail(error);
    }
  }

  /** Whether an enqueue retries. A queue can stay full for days, so the application hears of that at once. */
  public static boolean isOutage(HQueueException error) {
    return error.isRetryable() && error.getCode() != Code.NO_SPACE;
  }

  /** Wraps an error of the application's database. */
  public static HQueueException databaseError(Code code, Exception cause, boolean mayBeStored) {
    HQueueException error = new HQueueException(code, "cannot put the job into the outbox: " + cause.getMessage(), cause);
    error.hadNoEffect = !mayBeStored;
    return error;
  }

  /** How long a try that is safe to repeat waits on a silent connection. */
  public int patienceMs(int silences, long leftMs) {
    if (retryForMs == 0) {
      return Silence.UNLIMITED;
    }
    return silences == 0 ? Silence.FIRST_PATIENCE_MS : (int) Math.min(Silence.patienceMs(silences), Math.max(leftMs, LEAST_PATIENCE_MS));
  }

  /** Returns a handle that does not retry, and whose named puts, cancellations and status calls have this patience. */
  public HQueue open(int patienceMs) {
    return new HQueue(queue.client, queue.name, false, 0, patienceMs);
  }

  /** Throws {@code missing} if the application lacks the grant. */
  public void createQueue(HQueueException missing, int patienceMs) throws HQueueException {
    try {
      // The broker reports a queue with this mark while it has no subscriber.
      open(patienceMs).createIfMissing(partitions, ttl, "jobs");
    } catch (HQueueException error) {
      if (error.getCode() != Code.FORBIDDEN) {
        throw error.withoutEffect();
      }
      missing.addSuppressed(error);
      throw missing;
    }
  }

  /** Returns false if the lane was free. The caller has then taken it. */
  private synchronized boolean join(short lane, JobPut put) {
    List<JobPut> next = lanes.putIfAbsent(lane, new ArrayList<>());
    return next != null && next.add(put);
  }

  private void sendNext(short lane) {
    List<JobPut> next;
    synchronized (this) {
      next = lanes.remove(lane);
      if (next.isEmpty()) {
        return;
      }
      lanes.put(lane, new ArrayList<>());
    }
    // An interrupt of one caller must not affect the others, so none of them sends the batch.
    shipInBackground(next, false, () -> sendNext(lane));
  }

  private void shipInBackground(List<JobPut> puts, boolean stopsAtFailure, Runnable afterFirstTry) {
    try {
      queue.client.uplinks.threads.execute(() -> ship(puts, stopsAtFailure, afterFirstTry));
    } catch (OutOfMemoryError noThread) {
      fail(puts, HQueueException.unexpected(noThread));
      afterFirstTry.run();
    }
  }

  private void ship(List<JobPut> puts, boolean stopsAtFailure, Runnable afterFirstTry) {
    Numbering spare = spareNumberings.poll();
    Numbering numbering = spare == null ? new Numbering() : spare;
    new Shipment(this, numbering, puts, stopsAtFailure).run(afterFirstTry);
    spareNumberings.push(numbering);
  }
}
