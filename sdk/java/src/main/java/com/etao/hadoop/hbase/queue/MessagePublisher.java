package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;

/** Connects a producer's outbox to the publisher, and lets the producers of many queues share a connection. */
final class MessagePublisher extends Publisher<Delivery> {
  private final Outbox outbox;

  MessagePublisher(HQueue queue, Outbox outbox) {
    super(queue, outbox.routes, outbox);
    this.outbox = outbox;
  }

  /** Whether a message up to this number is unsettled. */
  boolean holds(long number) {
    return busy.stream().flatMap(lane -> lane.batches.stream()).anyMatch(batch -> batch.firstNumber <= number);
  }

  void enqueue(short partition, Message message, long weight, Delivery delivery, long number) {
    if (add(partition, message, weight, delivery, Threads.nowMs() + queue.retryForMs, number).size() == 1) {
      guarded(() -> { });
    }
  }

  @Override
  void start(Attempt attempt) {
    // A repeat after silence needs more patience than a shared connection has.
    if (queue.client.uplinks.servesManyQueues() && attempt.link.canShare(attempt.bytes) && attempt.batches.stream().allMatch(batch -> batch.silences == 0)) {
      attempt.link.share(new PublishCall(queue.name, attempt.requests, attempt.batches, attempt.bytes, failure -> finishShared(attempt, failure)));
    } else {
      PublishCall call = new PublishCall(queue.name, attempt.requests, attempt.batches, attempt.bytes, attempt::finish);
      threads.execute(() -> {
        attempt.link.callAlone(call);
        outbox.callbacks.run();
      });
    }
  }

  /** This runs on a thread that serves all queues, so it leaves what may block to another: the callbacks, and learning from a failure. */
  private void finishShared(Attempt attempt, HQueueException failure) {
    boolean isStored = failure == null && attempt.batches.stream().allMatch(batch -> batch.error == null);
    if (isStored) {
      attempt.finish(null);
    }
    try {
      threads.execute(() -> {
        if (!isStored) {
          attempt.finish(failure);
        }
        outbox.callbacks.run();
      });
    } catch (OutOfMemoryError noThread) {
      // The outcomes are still visible to flush and get, and the callbacks run after the next call.
      if (!isStored) {
        attempt.batches.forEach(batch -> batch.error = failure == null ? batch.error : failure);
        attempt.conclude();
      }
    }
  }

  @Override
  boolean recover(Lane lane, Batch<Delivery> batch) {
    if (!batch.failedWith(Code.INVALID) || batch.isPinned || routes.exists(batch.partition)) {
      return false;
    }
    // The queue has been created again with fewer partitions.
    Batch<Delivery> moved = batch.slice(routes.pick(), 0, batch.size());
    remove(lane, batch);
    append(lane(moved.partition), moved);
    return true;
  }

  @Override
  boolean isOutage(HQueueException error) {
    return error.isTransient();
  }

  @Override
  boolean failsAfter(Batch<Delivery> batch, HQueueException error) {
    return outbox.stopsAtFailure || super.failsAfter(batch, error);
  }

  @Override
  void report(Batch<Delivery> batch, HQueueException error) {
    outbox.settle(batch, error);
  }

  @Override
  void failAll(HQueueException error) {
    if (!busy.isEmpty()) {
      outbox.drops.combine(() -> super.failAll(error));
      threads.execute(outbox.callbacks::run);
    }
  }
}
