package com.etao.hadoop.hbase.queue;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/**
 * The future of a sent message. It is settled when the outcome is known, and completed after the callbacks of the partition's earlier
 * messages. One of those may be waiting for this future, or for a lock that its caller holds, so waiting needs only the outcome.
 */
final class Delivery extends CompletableFuture<PutResult> {
  private static final long CHECK_NANOS = TimeUnit.MILLISECONDS.toNanos(250);

  /** What a producer knows about one of the application's threads. The outbox's lock guards it. */
  static final class Sender {
    /** The first failure of a message that the thread has sent since its last flush. */
    HQueueException failure;
  }

  final Sender sender;
  private volatile PutResult stored;
  private volatile HQueueException error;

  Delivery(Sender sender) {
    this.sender = sender;
  }

  void succeed(PutResult result) {
    stored = result;
  }

  void fail(HQueueException failure) {
    error = failure;
    sender.failure = sender.failure == null ? failure : sender.failure;
  }

  boolean isStored() {
    return stored != null;
  }

  /** Completes the future with its outcome. This runs the application's callbacks. */
  void announce() {
    copyTo(this);
  }

  private CompletableFuture<PutResult> copyTo(CompletableFuture<PutResult> future) {
    if (error == null) {
      future.complete(stored);
    } else {
      future.completeExceptionally(error);
    }
    return future;
  }

  /** Returns null once this future is done or the time is up, and a completed copy if it is settled but held up. */
  private CompletableFuture<PutResult> awaitOutcome(long timeoutNanos) throws InterruptedException {
    long start = System.nanoTime();
    for (long left = timeoutNanos; !isDone() && left > 0; left = timeoutNanos - (System.nanoTime() - start)) {
      boolean wasSettled = stored != null || error != null;
      try {
        super.get(Math.min(left, CHECK_NANOS), TimeUnit.NANOSECONDS);
      } catch (ExecutionException failed) {
        break;
      } catch (TimeoutException pending) {
        if (wasSettled) {
          return copyTo(new CompletableFuture<>());
        }
      }
    }
    return null;
  }

  @Override
  public PutResult get() throws InterruptedException, ExecutionException {
    CompletableFuture<PutResult> copy = awaitOutcome(Long.MAX_VALUE);
    return copy == null ? super.get() : copy.get();
  }

  @Override
  public PutResult get(long timeout, TimeUnit unit) throws InterruptedException, ExecutionException, TimeoutException {
    CompletableFuture<PutResult> copy = awaitOutcome(unit.toNanos(timeout));
    return copy == null ? super.get(0, unit) : copy.get();
  }

  @Override
  public PutResult join() {
    try {
      CompletableFuture<PutResult> copy = awaitOutcome(Long.MAX_VALUE);
      return copy == null ? super.join() : copy.join();
    } catch (InterruptedException interrupted) {
      try {
        return join();
      } finally {
        Thread.currentThread().interrupt();
      }
    }
  }
}
