package com.etao.hadoop.hbase.queue;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.util.UUID;

/**
 * The put of one job without a name. It is settled once: stored, or failed for good. It is public only because the task layer is another package.
 *
 * @hidden
 */
public final class JobPut {
  final Message message;
  final PutOptions options;
  /** The key that selects the partition, or null if any will do. */
  final byte[] key;
  /** Null for a numbered put. */
  final byte[] idempotencyKey;
  final long bytes;

  // These belong to the thread that runs the put's shipment.
  long deadlineMs;
  int maxBatchSize = Integer.MAX_VALUE;
  boolean wasRefusedAlone;
  /** The request that may have stored the job, and so must be repeated as it is. */
  JobRequest repeat;

  // The monitor guards these.
  private boolean isInFlight;
  private HQueueException uncertain;
  private PutResult result;
  private HQueueException failure;

  public JobPut(Message message, PutOptions options, boolean hasRandomKey) {
    this.message = message;
    this.options = options;
    key = hasRandomKey ? null : message.getKey();
    bytes = Batch.weight(message);
    // A delayed put cannot have a sequence number.
    idempotencyKey = options.idempotencyKey == null && isDelayed() ? UUID.randomUUID().toString().getBytes(UTF_8) : options.idempotencyKey;
  }

  public boolean isNumbered() {
    return idempotencyKey == null;
  }

  public boolean isDelayed() {
    return options.delayMs != 0 || options.deliverAtMs != 0;
  }

  public long getBytes() {
    return bytes;
  }

  /** Waits until the put is settled. An interrupt fails it. */
  public synchronized PutResult await() throws HQueueException {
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

  synchronized void awaitSettled() throws InterruptedException {
    while (!isSettled()) {
      wait();
    }
  }

  synchronized boolean isSettled() {
    return result != null || failure != null;
  }

  synchronized boolean hasFailed() {
    return failure != null;
  }

  /** Returns false if the put must not be sent any more. */
  synchronized boolean beginTry() {
    isInFlight = !isSettled();
    return isInFlight;
  }

  synchronized void endTry(HQueueException error) {
    isInFlight = false;
    if (uncertain == null && error.mayHaveTakenEffect()) {
      uncertain = error;
    }
  }

  synchronized void succeed(PutResult receipt) {
    if (!isSettled()) {
      result = receipt;
      notifyAll();
    }
  }

  /** The put's own tries decide whether it may be stored. If one may have stored it, the failure has that try's code. */
  synchronized void fail(HQueueException error) {
    if (isSettled()) {
      return;
    }
    if (uncertain == null) {
      failure = isInFlight ? error.afterUncertainAttempt() : error.withoutEffect();
    } else {
      failure = uncertain == error ? error : uncertain.withMessage(uncertain.getMessage() + "; then: " + error.getMessage());
    }
    notifyAll();
  }
}
