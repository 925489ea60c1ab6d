package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.util.function.LongSupplier;

/** Accounts for a producer's messages from {@code send} until they are settled: stored, or failed for good. Thread-safe. */
final class Outbox {
  private static final Log LOG = new Log(Producer.class);
  /** Allows for connecting before the last attempt. */
  private static final long CONNECT_MARGIN_MS = 10_000;

  /** A working producer settles some batch within this time. */
  final long stallTimeoutMs;
  final Callbacks callbacks = new Callbacks(this::wake);
  final Drops drops;
  final Routes routes;
  volatile boolean stopsAtFailure;
  private final HQueue queue;
  private final MessagePublisher publisher;
  /** Messages are numbered from 1, in the order in which they are accepted. */
  private long lastNumber;
  private long unsettled;
  private long bufferedBytes;
  private volatile long progressMs = Threads.nowMs();
  private HQueueException unreported;
  private boolean closed;
  private boolean released;

  Outbox(HQueue queue) throws HQueueException {
    this.queue = queue;
    stallTimeoutMs = CONNECT_MARGIN_MS + queue.retryForMs + queue.brokers.dialer.timeoutMs;
    drops = new Drops(queue);
    routes = Routes.toOwners(queue);
    publisher = new MessagePublisher(queue, this);
    Exit.retain();
  }

  /** The deadline of a wait that starts now. With a negative timeout, the wait lasts for as long as the producer makes progress. */
  LongSupplier deadline(long timeoutMs) {
    long startMs = Threads.nowMs();
    return timeoutMs < 0 ? () -> Math.max(startMs, progressMs) + stallTimeoutMs : () -> startMs + timeoutMs;
  }

  synchronized void add(short partition, Message message, long weight, Delivery delivery, long timeoutMs) throws HQueueException {
    if (!hasRoom(weight)) {
      awaitRoom(weight, timeoutMs < 0 ? stallTimeoutMs : timeoutMs);
    }
    if (closed) {
      throw new HQueueException(Code.CLOSED, "the producer has been closed");
    }
    if (unsettled++ == 0) {
      Exit.OUTBOXES.add(this);
    }
    bufferedBytes += weight;
    publisher.enqueue(partition, message, weight, delivery, ++lastNumber);
  }

  /** A callback cannot wait for the callbacks after it. */
  private boolean hasRoom(long weight) {
    return (bufferedBytes == 0 || bufferedBytes + weight <= queue.bufferBytes) && (!callbacks.isFull() || Callbacks.isInside());
  }

  private void awaitRoom(long weight, long timeoutMs) throws HQueueException {
    try {
      if (!Threads.await(this, () -> closed || hasRoom(weight), Threads.nowMs() + timeoutMs)) {
        throw HQueueException.bufferFull(timeoutMs);
      }
    } catch (InterruptedException error) {
      throw HQueueException.interrupted(error);
    }
  }

  /** Fails a message that was never added. */
  synchronized void reject(Delivery delivery, HQueueException error) {
    delivery.fail(error);
    failed(1, error);
  }

  /** {@code error} is null if the batch is stored. */
  synchronized void settle(Batch<Delivery> batch, HQueueException error) {
    HQueueException failure = error != null && batch.mayBeStored && !error.mayHaveTakenEffect() ? error.afterUncertainAttempt() : error;
    for (int index = 0; index < batch.size(); index++) {
      if (failure == null) {
        batch.entries.get(index).succeed(batch.result.of(index));
      } else {
        batch.entries.get(index).fail(failure);
      }
    }
    callbacks.add(batch);
    bufferedBytes -= batch.bytes;
    unsettled -= batch.size();
    progressMs = Threads.nowMs();
    if (failure != null) {
      failed(batch.size(), failure);
    }
    if (unsettled == 0) {
      routes.idle();
      Exit.OUTBOXES.remove(this);
    }
    notifyAll();
  }

  private void failed(int messages, HQueueException error) {
    unreported = unreported == null ? error : unreported;
    closed |= stopsAtFailure;
    drops.add(messages, error);
  }

  synchronized long lastNumber() {
    return lastNumber;
  }

  /** Waits for the messages up to a number. Returns false at the deadline. */
  synchronized boolean awaitSettled(long number, LongSupplier deadlineMs) throws InterruptedException {
    while (!Threads.await(this, () -> !publisher.holds(number), deadlineMs.getAsLong())) {
      if (Threads.nowMs() >= deadlineMs.getAsLong()) {
        return false;
      }
    }
    return true;
  }

  /** Throws the sender's own failure, or else one that no flush has reported. */
  synchronized void report(Delivery.Sender sender) throws HQueueException {
    HQueueException failure = sender.failure == null ? unreported : sender.failure;
    sender.failure = null;
    unreported = null;
    if (failure != null) {
      // Several threads may report the same failure, and each needs its own stack trace and suppressed exceptions.
      throw failure.withMessage(failure.getMessage());
    }
  }

  synchronized HQueueException timedOut(String operation) {
    return new HQueueException(Code.TIMEOUT, operation + " timed out with " + unsettled + " unacknowledged messages for queue " + queue.name);
  }

  /** The messages are not failed, because another shutdown hook may keep the JVM running until they are stored. */
  synchronized void logDroppedAtExit() {
    LOG.error("dropped {} messages for queue {}, unless another shutdown hook waits for them: the JVM is exiting", unsettled, queue.name);
  }

  /** A supervisor may kill the process before the wait ends. */
  synchronized void logWaitingAtExit() {
    LOG.error("the JVM is exiting, and still waits for {} messages for queue {} to be stored", unsettled, queue.name);
  }

  synchronized void stopAccepting() {
    closed = true;
    notifyAll();
  }

  /** Fails the remaining messages, and frees the connections. */
  synchronized void release() {
    if (!released) {
      publisher.failAll(new HQueueException(Code.CLOSED, "the producer was closed before a broker acknowledged the put"));
      routes.close();
      released = true;
      Exit.release();
    }
    drops.flush();
  }

  private synchronized void wake() {
    notifyAll();
  }
}
