package com.etao.hadoop.hbase.queue;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.util.Collections;
import java.util.UUID;

/**
 * The put of one job. It is settled once: stored, or failed for good. It is public only because the task layer is another package.
 *
 * @hidden
 */
public final class JobPut {
  /** Half of the time for which a broker remembers a sequence number. */
  private static final long REPEAT_NUMBERED_MS = 300_000;
  /** A queue remembers an idempotency key for this long by default. */
  private static final long DEDUP_WINDOW_MS = 120_000;
  /** A try can take this long to reach the broker. It is the client's default timeout for a call. */
  private static final long CALL_MS = 30_000;
  /** A healthy owner answers much sooner. */
  private static final long SLOW_MS = 500;

  final Message message;
  final PutOptions options;
  /** The key that selects the partition, or null if any will do. */
  final byte[] key;
  /** Null for a numbered or named put. */
  final byte[] idempotencyKey;
  final long bytes;

  long deadlineMs;
  /** Set while a caller submits this job alone. The publisher may then leave {@link #firstTry} to that thread. */
  Thread submitter;
  Runnable firstTry;

  // The publisher sets these under its lock. The first two are only for a numbered put.
  JobPublisher publisher;
  short partition;
  boolean wasRefused;

  // The monitor guards these.
  private boolean isInFlight;
  private long repeatUntilMs;
  private HQueueException uncertain;
  private PutResult result;
  private HQueueException failure;

  public JobPut(Message message, PutOptions options, boolean hasRandomKey) {
    this.message = message;
    this.options = options;
    key = hasRandomKey ? null : message.getKey();
    bytes = Batch.weight(message);
    // A delayed put cannot have a sequence number.
    boolean needsKey = options.idempotencyKey == null && options.naming == null && isDelayed();
    idempotencyKey = needsKey ? UUID.randomUUID().toString().getBytes(UTF_8) : options.idempotencyKey;
  }

  public boolean isNumbered() {
    return idempotencyKey == null && options.naming == null;
  }

  public boolean isDelayed() {
    return options.delayMs != 0 || options.deliverAtMs != 0;
  }

  public long getBytes() {
    return bytes;
  }

  /** Waits until the put is settled. An interrupt fails it. */
  public PutResult await() throws HQueueException {
    try {
      awaitSettled();
    } catch (InterruptedException error) {
      fail(HQueueException.interrupted(error));
    }
    if (failure != null) {
      // The jobs of a batch share their failure, and each caller needs its own stack trace.
      throw failure.withMessage(failure.getMessage());
    }
    return result;
  }

  /** Fails a put that must not follow a failed one. */
  public void skip() {
    fail(new HQueueException(Code.UNREACHABLE, "not sent, because an earlier job failed"));
  }

  void awaitSettled() throws InterruptedException {
    while (awaitOrFindHeldUp()) {
      publisher.leaveSlowOwner(this);
    }
  }

  /** Returns false once the put is settled, and true if it has waited too long behind another call and could move. */
  private synchronized boolean awaitOrFindHeldUp() throws InterruptedException {
    while (!isSettled()) {
      boolean canMove = key == null && publisher != null;
      wait(canMove ? SLOW_MS : 0);
      if (canMove && !isSettled() && !isInFlight && uncertain == null) {
        return true;
      }
    }
    return false;
  }

  synchronized boolean isSettled() {
    return result != null || failure != null;
  }

  /** The TPublishRequest of a put that is not numbered. */
  Encoder.Fields request(short target) {
    return out -> {
      options.request(Collections.singletonList(message), target, key, idempotencyKey).write(out);
      if (options.naming == null) {
        out.bool(FieldIds.PUBLISH_REQUEST_ORDERED_BY_KEY, true);
      }
    };
  }

  /** For how long a broker would recognize the repeat of a try that starts now. */
  long repeatForMs() {
    if (options.naming == null) {
      return isNumbered() ? REPEAT_NUMBERED_MS : DEDUP_WINDOW_MS - CALL_MS;
    } else if (options.naming.isSchedule()) {
      return Integer.MAX_VALUE;
    }
    // Its release frees the name.
    return (options.deliverAtMs == 0 ? options.delayMs : options.deliverAtMs - System.currentTimeMillis()) - CALL_MS;
  }

  /** A try that cannot be repeated after silence gets the rest of the retry time. */
  synchronized long patienceMs(JobSender sender, int silences) {
    long nowMs = Threads.nowMs();
    int patienceMs = sender.patienceMs(silences, deadlineMs - nowMs);
    return nowMs + patienceMs < repeatUntilMs ? patienceMs : Math.max(patienceMs, deadlineMs - nowMs);
  }

  /** Returns false if the put must not be sent any more. */
  synchronized boolean beginTry(long nowMs, boolean mayBeStored) {
    if (!mayBeStored) {
      uncertain = null;
      repeatUntilMs = nowMs + repeatForMs();
    } else if (nowMs >= repeatUntilMs) {
      fail(uncertain);
    }
    isInFlight = !isSettled();
    return isInFlight;
  }

  /** Fails the put if an outage has lasted until its deadline. */
  synchronized void endTry(HQueueException error) {
    isInFlight = false;
    if (uncertain == null && error.mayHaveTakenEffect()) {
      uncertain = error;
    }
    if (JobSender.isOutage(error) && Threads.nowMs() >= deadlineMs) {
      fail(error);
    }
  }

  synchronized void succeed(PutResult receipt) {
    if (!isSettled()) {
      result = receipt;
      notifyAll();
    }
  }

  /** The put's own tries decide whether it may be stored. If one may have stored it, the failure has that try's code, unless it is too large. */
  synchronized void fail(HQueueException error) {
    if (isSettled()) {
      return;
    }
    if (uncertain == null) {
      failure = isInFlight ? error.afterUncertainAttempt() : error.withoutEffect();
    } else {
      failure = error.getCode() == Code.TOO_LARGE ? error.afterUncertainAttempt() : uncertain.followedBy(error);
    }
    notifyAll();
  }
}
