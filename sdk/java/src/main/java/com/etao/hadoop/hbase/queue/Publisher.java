package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Deque;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.Executor;
import java.util.function.Consumer;

/** Batches the messages of an outbox, sends them to the owners of their partitions, and retries them. The outbox's lock guards it. */
final class Publisher {
  private static final Log LOG = new Log(Producer.class);
  private static final int CALLS_PER_OWNER = 4;
  /** A call takes no further batches beyond this size, which leaves them to calls in parallel. */
  private static final long CALL_BYTES = 2 << 20;

  /** The unsettled batches of one partition. Only the first is ever in flight, so a retry cannot be overtaken. */
  private static final class Lane {
    final Deque<Batch> batches = new ArrayDeque<>();
    long lastSequence;
    int failures;
    /** Even a single message found no space, so splitting batches would only multiply the calls. */
    boolean isFull;
  }

  /** The calls to one broker. Owners are kept apart so that one that hangs does not stall the others. */
  private static final class Owner {
    final Deque<Lane> ready = new ArrayDeque<>();
    int calls;
  }

  private final HQueue queue;
  private final Outbox outbox;
  private final Routes routes;
  private final Executor threads;
  private final String id = UUID.randomUUID().toString();
  private final Map<Short, Lane> lanes = new HashMap<>();
  private final Map<String, Owner> owners = new HashMap<>();
  private final Set<Batch> unsettled = new LinkedHashSet<>();
  /** The batch that messages without a key join. */
  private Batch sticky;

  Publisher(HQueue queue, Outbox outbox, Executor threads) {
    this.queue = queue;
    this.outbox = outbox;
    this.threads = threads;
    routes = outbox.routes;
  }

  /** Whether a message up to this number is unsettled. */
  boolean holds(long number) {
    return unsettled.stream().anyMatch(batch -> batch.firstNumber <= number);
  }

  void enqueue(short requested, Message message, long weight, Delivery delivery, long number) {
    boolean isAny = requested == PutOptions.ANY_PARTITION;
    short partition = !isAny ? requested : sticky != null && sticky.accepts(weight) ? sticky.partition : routes.pick();
    Batch batch = lane(partition).batches.peekLast();
    long deadlineMs = Threads.nowMs() + queue.retryForMs;
    // A message that joined an old batch would get much less than its time for retries.
    boolean isNew = batch == null || !batch.accepts(weight) || deadlineMs - batch.deadlineMs > 1000;
    batch = isNew ? new Batch(partition, deadlineMs, number) : batch;
    batch.add(message, weight, delivery);
    batch.isPinned |= !isAny;
    sticky = isAny ? batch : sticky;
    if (isNew && append(batch)) {
      guarded(this::dispatch);
    }
  }

  private Lane lane(short partition) {
    return lanes.computeIfAbsent(partition, absent -> new Lane());
  }

  /** Returns whether the batch is ready to be sent. */
  private boolean append(Batch batch) {
    Lane lane = lane(batch.partition);
    unsettled.add(batch);
    lane.batches.add(batch);
    if (lane.batches.size() == 1) {
      makeReady(lane);
    }
    return lane.batches.size() == 1;
  }

  private Batch removeFirst(Lane lane) {
    Batch batch = lane.batches.remove();
    unsettled.remove(batch);
    sticky = sticky == batch ? null : sticky;
    return batch;
  }

  private void makeReady(Lane lane) {
    if (!lane.batches.isEmpty()) {
      owners.computeIfAbsent(routes.owner(lane.batches.getFirst().partition), absent -> new Owner()).ready.add(lane);
    }
  }

  private void dispatch() {
    owners.forEach(this::dispatchTo);
  }

  private void dispatchTo(String address, Owner owner) {
    while (owner.calls < CALLS_PER_OWNER && !owner.ready.isEmpty()) {
      List<Batch> batches = new ArrayList<>();
      List<Encoder.Fields> requests = new ArrayList<>();
      long bytes = 0;
      while (!owner.ready.isEmpty() && (bytes == 0 || bytes + owner.ready.getFirst().batches.getFirst().bytes <= CALL_BYTES)) {
        Lane lane = owner.ready.remove();
        Batch batch = lane.batches.getFirst();
        batch.sequence = batch.sequence == 0 ? ++lane.lastSequence : batch.sequence;
        batches.add(batch);
        requests.add(batch.request(id));
        bytes += batch.bytes;
      }
      start(address, owner, batches, requests, bytes);
      owner.calls++;
    }
  }

  private void start(String address, Owner owner, List<Batch> batches, List<Encoder.Fields> requests, long bytes) {
    Uplink link = routes.uplink(address);
    Consumer<HQueueException> finish = failure -> {
      try {
        routes.record(address, link, batches, failure);
      } catch (RuntimeException | Error error) {
        batches.forEach(batch -> batch.error = HQueueException.unexpected(error));
      }
      guarded(() -> conclude(owner, batches));
    };
    // A repeat after silence needs more patience than a shared connection has.
    if (queue.client.uplinks.servesManyQueues() && link.canShare(bytes) && batches.stream().allMatch(batch -> batch.silences == 0)) {
      link.share(new PublishCall(queue.name, requests, batches, bytes, failure -> finishShared(owner, batches, finish, failure)));
    } else {
      PublishCall call = new PublishCall(queue.name, requests, batches, bytes, finish);
      threads.execute(() -> {
        link.callAlone(call);
        outbox.callbacks.run();
      });
    }
  }

  /** This runs on a thread that serves all queues, so it leaves what may block to another: the callbacks, and learning from a failure. */
  private void finishShared(Owner owner, List<Batch> batches, Consumer<HQueueException> finish, HQueueException failure) {
    boolean isStored = failure == null && batches.stream().allMatch(batch -> batch.error == null);
    if (isStored) {
      finish.accept(null);
    }
    try {
      threads.execute(() -> {
        if (!isStored) {
          finish.accept(failure);
        }
        outbox.callbacks.run();
      });
    } catch (OutOfMemoryError noThread) {
      // The outcomes are still visible to flush and get, and the callbacks run after the next call.
      if (!isStored) {
        batches.forEach(batch -> batch.error = failure == null ? batch.error : failure);
        guarded(() -> conclude(owner, batches));
      }
    }
  }

  private void conclude(Owner owner, List<Batch> batches) {
    owner.calls--;
    for (Batch batch : batches) {
      Lane lane = lane(batch.partition);
      if (unsettled.contains(batch) && (batch.error == null || !retry(lane, batch))) {
        settle(lane, batch.error);
      }
    }
    dispatch();
  }

  /** Arranges another attempt, if one can help. */
  private boolean retry(Lane lane, Batch batch) {
    Code code = batch.error.getCode();
    long leftMs = batch.deadlineMs - Threads.nowMs();
    if ((code == Code.TOO_LARGE || (code == Code.NO_SPACE && !lane.isFull)) && batch.size() > 1 && !batch.mayBeStored) {
      // Only the broker knows its limits. Halving saves the messages that fit.
      removeFirst(lane);
      int half = batch.size() / 2;
      for (Batch part : Arrays.asList(batch.slice(batch.partition, half, batch.size()), batch.slice(batch.partition, 0, half))) {
        lane.batches.push(part);
        unsettled.add(part);
      }
      makeReady(lane);
    } else if (code == Code.INVALID && !batch.isPinned && !routes.exists(batch.partition)) {
      // The queue has been created again with fewer partitions.
      removeFirst(lane);
      makeReady(lane);
      append(batch.slice(routes.pick(), 0, batch.size()));
    } else if (batch.error.isTransient() && leftMs > 0) {
      LOG.debug("retrying a put to {} partition {}: {}", queue.name, batch.partition, batch.error.getMessage());
      batch.mayBeStored |= batch.error.mayHaveTakenEffect();
      batch.silences += batch.error.isTimeout() ? 1 : 0;
      Threads.after(Math.min(leftMs, Threads.backoffMs(lane.failures++)), () -> guarded(() -> {
        if (unsettled.contains(batch)) {
          makeReady(lane);
          dispatch();
        }
      }));
    } else {
      return false;
    }
    return true;
  }

  /** Settles the first batch of a lane, and fails those that must not overtake it or whose time ran out while they waited for it. */
  private void settle(Lane lane, HQueueException error) {
    lane.failures = 0;
    lane.isFull = error != null && error.getCode() == Code.NO_SPACE && lane.batches.size() > 1;
    settleFirst(lane, error);
    while (error != null && !lane.batches.isEmpty()
        && (outbox.stopsAtFailure || (error.isTransient() && lane.batches.getFirst().deadlineMs <= Threads.nowMs()))) {
      settleFirst(lane, new HQueueException(Code.UNREACHABLE, "not sent, because an earlier batch failed: " + error.getMessage(), error));
    }
    makeReady(lane);
  }

  private void settleFirst(Lane lane, HQueueException error) {
    outbox.settle(removeFirst(lane), error);
  }

  /** Runs a step under the lock. If it breaks off, for example for lack of threads, nothing else would send the waiting batches. */
  private void guarded(Runnable step) {
    synchronized (outbox) {
      try {
        step.run();
      } catch (RuntimeException | Error error) {
        failAll(HQueueException.unexpected(error));
      }
    }
  }

  /** The replies to the calls in flight will be ignored. */
  void failAll(HQueueException error) {
    if (unsettled.isEmpty()) {
      return;
    }
    owners.values().forEach(owner -> owner.ready.clear());
    outbox.drops.combine(() -> {
      for (Lane lane : lanes.values()) {
        while (!lane.batches.isEmpty()) {
          lane.batches.getFirst().mayBeStored |= lane.batches.getFirst().sequence != 0;
          settleFirst(lane, error);
        }
      }
    });
    threads.execute(outbox.callbacks::run);
  }
}
