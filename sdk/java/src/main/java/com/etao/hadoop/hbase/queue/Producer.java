package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.LongSupplier;

/**
 * Batches puts, and retries them without duplicating or reordering the messages of a partition. Messages that fail are logged. Thread-safe.
 *
 * <p>Futures are completed on the client's threads, in order within a partition. A callback that blocks delays the later callbacks, so
 * use {@code thenAcceptAsync} with your executor for slow work.
 * Such a callback also delays {@link #close}, and eventually {@link #send}.
 *
 * <p>Without a timeout of their own, {@code send}, {@code flush} and {@code close} fail with {@code TIMEOUT} after 100 s without progress.
 * That time is 10 s more than the sum of {@link HQueueBuilder#retryFor} and {@link HQueueBuilder#timeout}.
 *
 * <p>A listener that passes messages on with {@code send} loses them in a crash, unless it waits for the future or flushes before it returns.
 */
public final class Producer implements AutoCloseable {
  /** Stands for a timeout that the caller has not named. */
  static final long DEFAULT_TIMEOUT = -1;
  private static final Log LOG = new Log(Producer.class);
  /** Leaves room for the rest of a request. */
  private static final long MAX_MESSAGE_BYTES = Connection.MAX_REQUEST_BYTES - 1024;
  /** A flush waits only this long for one callback, which may need a lock that the flushing thread holds. */
  static final long CALLBACK_MS = 1000;
  private static final long LATE_WAIT_MS = 3000;

  final HQueue queue;
  private final Outbox outbox;
  private final ThreadLocal<Delivery.Sender> senders = ThreadLocal.withInitial(Delivery.Sender::new);
  /** How much longer, in total, sends may be delayed by {@link #awaitLate}. */
  private final AtomicLong lateWaitMs = new AtomicLong(LATE_WAIT_MS);

  Producer(HQueue queue) throws HQueueException {
    this.queue = queue;
    outbox = new Outbox(queue);
  }

  /**
   * Makes the first failure final: the rest of its partition and all further sends fail too, so no message overtakes it. This suits an
   * application that recovers by sending everything again from a known point. The producer must still be closed.
   */
  public Producer stopAtFirstFailure() {
    outbox.stopsAtFailure = true;
    return this;
  }

  /**
   * Queues a message for the partition of its key, or for any partition. Blocks while the buffer is full, and after a pause for the
   * partition count. The future completes when the message is durable, or fails with an {@link HQueueException}. Cancelling it does not
   * cancel the put.
   */
  public CompletableFuture<PutResult> send(Message message) {
    return offer(partitionOf(message, Long.MAX_VALUE), message, DEFAULT_TIMEOUT);
  }

  /** Like {@link #send(Message)}, but if the buffer is still full after {@code timeout}, the future fails with {@code TIMEOUT}. */
  public CompletableFuture<PutResult> send(Message message, Duration timeout) {
    long deadlineMs = Threads.nowMs() + Threads.millis(timeout);
    return offer(partitionOf(message, Threads.millis(timeout)), message, Math.max(0, deadlineMs - Threads.nowMs()));
  }

  /** Like {@link #send(Message)}, for a given partition. */
  public CompletableFuture<PutResult> send(short partition, Message message) {
    return offer(partition, message, DEFAULT_TIMEOUT);
  }

  /** Like {@link #send(Message, Duration)}, for a given partition. */
  public CompletableFuture<PutResult> send(short partition, Message message, Duration timeout) {
    return offer(partition, message, Threads.millis(timeout));
  }

  /**
   * Waits until every message sent so far is stored or has failed.
   *
   * @throws HQueueException if a message has failed that this thread sent since its own last flush, or that no flush has reported
   */
  public void flush() throws HQueueException {
    flushWithin(DEFAULT_TIMEOUT);
  }

  /** Like {@link #flush()}, but fails with {@code TIMEOUT} after this time. The messages stay queued, and the next flush reports on them. */
  public void flush(Duration timeout) throws HQueueException {
    flushWithin(Threads.millis(timeout));
  }

  /** Rejects further messages and {@link #flush() flushes}. */
  @Override
  public void close() throws HQueueException {
    closeWithin(DEFAULT_TIMEOUT);
  }

  /** Like {@link #close()}, but after this time it drops the remaining messages and fails with {@code TIMEOUT}. */
  public void close(Duration timeout) throws HQueueException {
    closeWithin(Threads.millis(timeout));
  }

  private short partitionOf(Message message, long timeoutMs) {
    byte[] key = message.getKey();
    return key == null ? PutOptions.ANY_PARTITION : HQueue.partitionOf(key, outbox.routes.partitions(timeoutMs));
  }

  private Delivery offer(short partition, Message message, long timeoutMs) {
    Delivery delivery = new Delivery(senders.get());
    long weight = Batch.weight(message);
    try {
      check(partition, message, weight);
      outbox.add(partition, message, weight, delivery, timeoutMs);
    } catch (HQueueException error) {
      outbox.reject(delivery, error);
      delivery.announce();
    }
    if (Exit.isLate() && lateWaitMs.get() > 0) {
      awaitLate(delivery, timeoutMs < 0 ? LATE_WAIT_MS : timeoutMs);
    }
    return delivery;
  }

  /** Rejects what would fail the whole batch. */
  private static void check(short partition, Message message, long weight) throws HQueueException {
    int topicBytes = message.getTopic().length;
    if (topicBytes < 1 || topicBytes > 255) {
      throw new HQueueException(Code.INVALID, "a topic has 1 to 255 bytes, not " + topicBytes);
    }
    if (partition < PutOptions.ANY_PARTITION) {
      throw new HQueueException(Code.INVALID, "there is no partition " + partition);
    }
    if (weight > MAX_MESSAGE_BYTES) {
      throw new HQueueException(Code.TOO_LARGE, message + " exceeds the request limit of " + Connection.MAX_REQUEST_BYTES + " bytes");
    }
  }

  /** Once the shutdown hook has flushed, the JVM may halt as soon as the caller returns, so the caller waits for its own message. */
  private void awaitLate(Delivery delivery, long timeoutMs) {
    long startMs = Threads.nowMs();
    try {
      outbox.awaitSettled(outbox.lastNumber(), outbox.deadline(Math.max(0, Math.min(timeoutMs, lateWaitMs.get()))));
    } catch (InterruptedException error) {
      Thread.currentThread().interrupt();
    }
    long spentMs = delivery.isStored() ? Threads.nowMs() - startMs : LATE_WAIT_MS;
    long leftMs = lateWaitMs.getAndAdd(-spentMs);
    if (leftMs > 0 && leftMs <= spentMs) {
      outbox.drops.flush();
      LOG.error("the JVM is exiting: messages for queue {} may be dropped unless the application flushes or closes their producer", queue.name);
    }
  }

  private void flushWithin(long timeoutMs) throws HQueueException {
    LongSupplier deadlineMs = outbox.deadline(timeoutMs);
    try {
      if (!outbox.awaitSettled(outbox.lastNumber(), deadlineMs)) {
        throw outbox.timedOut("flush");
      }
      outbox.callbacks.await(CALLBACK_MS, deadlineMs.getAsLong());
    } catch (InterruptedException error) {
      throw HQueueException.interrupted(error);
    }
    outbox.report(senders.get());
  }

  /** An interrupt leaves the messages queued, for another close or for the shutdown hook. */
  void closeWithin(long timeoutMs) throws HQueueException {
    LongSupplier deadlineMs = outbox.deadline(timeoutMs);
    outbox.stopAccepting();
    try {
      HQueueException timeout = outbox.awaitSettled(Long.MAX_VALUE, deadlineMs) ? null : outbox.timedOut("close");
      outbox.release();
      queue.client.producers.remove(this);
      if (timeout != null) {
        throw timeout;
      }
      outbox.callbacks.await(outbox.stallTimeoutMs, deadlineMs.getAsLong());
    } catch (InterruptedException error) {
      throw HQueueException.interrupted(error);
    }
    outbox.report(senders.get());
  }
}
