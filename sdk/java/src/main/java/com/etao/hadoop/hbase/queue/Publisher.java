package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.Iterator;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.Executor;

/**
 * Batches, numbers, splits and retries the messages of a producer or the jobs of a queue. Its lock guards everything, including the subclass.
 *
 * @param <T> what receives the outcome of a message
 */
abstract class Publisher<T> {
  private static final Log LOG = new Log(Producer.class);
  private static final int CALLS_PER_OWNER = 4;
  /** A call takes no further batches beyond this size, which leaves them to calls in parallel. */
  private static final long CALL_BYTES = 2 << 20;
  /** A message that joined an older batch would get much less than its time for retries. */
  private static final long JOIN_MS = 1000;

  /** Unsettled batches that keep their order. A lane is in one call at a time, so a retry cannot be overtaken. */
  final class Lane {
    final Deque<Batch<T>> batches = new ArrayDeque<>();
    /** The batches in flight, which are the first ones. */
    final List<Batch<T>> sent = new ArrayList<>();
    /** Null for the lane of a partition, which sends one numbered batch at a time. Any other lane sends as many as fit. */
    Owner dedicated;
    private int failures;
    /** Even a single message found no space, so splitting batches would only multiply the calls. */
    private boolean isFull;
  }

  /** The calls to one broker. Owners are kept apart so that one that hangs does not stall the others. */
  final class Owner {
    final String address;
    final Deque<Lane> ready = new ArrayDeque<>();
    int calls;

    Owner(String address) {
      this.address = address;
    }
  }

  /** What one call carries. */
  final class Attempt {
    final List<Batch<T>> batches = new ArrayList<>();
    List<Encoder.Fields> requests = new ArrayList<>();
    final Uplink link;
    long bytes;
    private final List<Lane> sources = new ArrayList<>();
    private final Owner owner;

    private Attempt(Owner owner) {
      this.owner = owner;
      link = routes.uplink(owner.address);
    }

    /** Returns false if the call has no room for the lane's first batch. */
    private boolean takeFrom(Lane lane) {
      for (Iterator<Batch<T>> rest = lane.batches.iterator(); rest.hasNext() && (lane.sent.isEmpty() || lane.dedicated != null);) {
        Batch<T> batch = rest.next();
        if (!batches.isEmpty() && bytes + batch.bytes > CALL_BYTES) {
          return !lane.sent.isEmpty();
        }
        Encoder.Fields request = prepare(batch);
        if (request == null) {
          rest.remove();
        } else {
          lane.sent.add(batch);
          batches.add(batch);
          requests.add(request);
          bytes += batch.bytes;
        }
      }
      return true;
    }

    /** {@code failure} is that of the whole call, or null. This can block if anything has failed, so the caller must not hold the lock. */
    void finish(HQueueException failure) {
      try {
        routes.record(owner.address, link, batches, failure);
      } catch (RuntimeException | Error error) {
        batches.forEach(batch -> batch.error = HQueueException.unexpected(error));
      }
      conclude();
    }

    /** Acts on the outcome of each batch. */
    void conclude() {
      // A callback that blocks must not keep the messages in memory.
      requests = null;
      guarded(() -> {
        sources.forEach(Publisher.this::advance);
        owner.calls--;
        changed.add(owner);
      });
    }
  }

  final HQueue queue;
  final Routes routes;
  final Executor threads;
  /** The lanes that are ready, in flight or pausing. Every unsettled batch is in one of them. */
  final Set<Lane> busy = new LinkedHashSet<>();
  /** The batch that messages without a key join. */
  Batch<T> sticky;
  private final Object lock;
  private final String id = UUID.randomUUID().toString();
  private final Map<Short, Long> lastSequences = new HashMap<>();
  private final Map<Short, Lane> lanes = new HashMap<>();
  private final Map<String, Owner> owners = new HashMap<>();
  /** The owners that may be able to start a call. */
  private final Deque<Owner> changed = new ArrayDeque<>();

  Publisher(HQueue queue, Routes routes, Object lock) {
    this.queue = queue;
    this.routes = routes;
    this.lock = lock;
    threads = queue.client.uplinks.threads;
  }

  /** Has the call made outside the lock, followed by {@link Attempt#finish}. */
  abstract void start(Attempt attempt);

  /** Sees each failed batch first. Returns true if it has arranged for the messages to be sent again at once. */
  abstract boolean recover(Lane lane, Batch<T> batch);

  /** Whether an error is retried after a pause. */
  abstract boolean isOutage(HQueueException error);

  /** Passes on the final outcome of a batch. {@code error} is null if it is stored. */
  abstract void report(Batch<T> batch, HQueueException error);

  /** Whether a batch may not be sent after the one before it has failed for good. */
  boolean failsAfter(Batch<T> batch, HQueueException error) {
    return isOutage(error) && batch.deadlineMs <= Threads.nowMs();
  }

  /** Returns the request for a batch that is about to be sent, or null to drop the batch. */
  Encoder.Fields prepare(Batch<T> batch) {
    if (batch.sequence == 0) {
      batch.sequence = lastSequences.merge(batch.partition, 1L, Long::sum);
    }
    return batch.request(id);
  }

  /** The partition for a message without a key that has no batch to join. */
  short pick(T entry) {
    return routes.pick();
  }

  /** Adds a message to a numbered batch, and returns that batch. A new one is sent at the end of a {@link #guarded} step. */
  final Batch<T> add(short requested, Message message, long weight, T entry, long deadlineMs, long number) {
    boolean isAny = requested == PutOptions.ANY_PARTITION;
    short partition = !isAny ? requested : sticky != null && sticky.accepts(weight) ? sticky.partition : pick(entry);
    Lane lane = lane(partition);
    Batch<T> batch = lane.batches.peekLast();
    if (batch == null || !batch.accepts(weight) || deadlineMs - batch.deadlineMs > JOIN_MS) {
      batch = new Batch<>(partition, deadlineMs, number);
      append(lane, batch);
    }
    batch.add(message, weight, entry);
    batch.isPinned |= !isAny;
    sticky = isAny ? batch : sticky;
    return batch;
  }

  final Lane lane(short partition) {
    return lanes.computeIfAbsent(partition, absent -> new Lane());
  }

  final void append(Lane lane, Batch<T> batch) {
    lane.batches.add(batch);
    if (busy.add(lane)) {
      makeReady(lane);
    }
  }

  final void remove(Lane lane, Batch<T> batch) {
    lane.batches.remove(batch);
    sticky = sticky == batch ? null : sticky;
  }

  /** Lets a lane go on after a failed attempt. */
  void resume(Lane lane) {
    makeReady(lane);
  }

  private void makeReady(Lane lane) {
    if (lane.batches.isEmpty()) {
      busy.remove(lane);
      return;
    }
    Owner owner = lane.dedicated != null ? lane.dedicated : owners.computeIfAbsent(routes.owner(lane.batches.getFirst().partition), Owner::new);
    owner.ready.add(lane);
    changed.add(owner);
  }

  private void dispatch(Owner owner) {
    while (owner.calls < CALLS_PER_OWNER && !owner.ready.isEmpty()) {
      Attempt attempt = new Attempt(owner);
      while (!owner.ready.isEmpty() && attempt.takeFrom(owner.ready.getFirst())) {
        Lane lane = owner.ready.remove();
        if (lane.sent.isEmpty()) {
          busy.remove(lane);
        } else {
          attempt.sources.add(lane);
        }
      }
      if (!attempt.batches.isEmpty()) {
        start(attempt);
        owner.calls++;
      }
    }
  }

  /** Settles the batches that a lane had in flight, or arranges another attempt if one can help. */
  private void advance(Lane lane) {
    boolean isStored = true;
    boolean hasFailed = false;
    long leftMs = 0;
    for (Batch<T> batch : lane.sent) {
      HQueueException error = batch.error;
      if (error == null) {
        settle(lane, batch, null);
        continue;
      }
      isStored = false;
      batch.wasUnanswered |= error.mayHaveTakenEffect();
      batch.mayBeStored |= batch.wasUnanswered;
      batch.silences += error.isTimeout() ? 1 : 0;
      if (recover(lane, batch) || split(lane, batch)) {
        continue;
      }
      // A refusal fails the later requests of its key. If they were retried, a full queue would refuse one of them after each pause.
      if (isOutage(error) && batch.deadlineMs > Threads.nowMs() && (!hasFailed || batch.mayBeStored)) {
        LOG.debug("retrying a put to {} partition {}: {}", queue.name, batch.partition, error.getMessage());
        leftMs = batch.deadlineMs - Threads.nowMs();
      } else {
        hasFailed = true;
        settle(lane, batch, error);
      }
    }
    lane.sent.clear();
    if (isStored) {
      makeReady(lane);
    } else if (leftMs > 0) {
      Threads.after(Math.min(leftMs, Threads.backoffMs(lane.failures++)), () -> guarded(() -> resume(lane)));
    } else {
      resume(lane);
    }
  }

  /** Only the broker knows its limits. Splitting a batch that exceeds them saves the messages that fit. */
  private boolean split(Lane lane, Batch<T> batch) {
    if (batch.failedWith(Code.TOO_LARGE) && batch.mayBeStored && batch.size() > 1) {
      // An earlier attempt may have reached a broker with a higher limit. The outcome of the first message alone will tell.
      Batch<T> first = batch.partUnderSameNumber(0, 1);
      first.rest = batch.partUnderSameNumber(1, batch.size());
      remove(lane, batch);
      lane.batches.push(first.rest);
      lane.batches.push(first);
      return true;
    }
    return (batch.failedWith(Code.TOO_LARGE) || (batch.failedWith(Code.NO_SPACE) && !lane.isFull)) && halve(lane, batch);
  }

  /** Returns false if the batch has to stay as it is. */
  final boolean halve(Lane lane, Batch<T> batch) {
    if (batch.size() == 1 || batch.mayBeStored) {
      return false;
    }
    remove(lane, batch);
    lane.batches.push(batch.slice(batch.partition, batch.size() / 2, batch.size()));
    lane.batches.push(batch.slice(batch.partition, 0, batch.size() / 2));
    return true;
  }

  /** Settles a batch, and fails the unsent ones that must not overtake it or whose time ran out while they waited for it. */
  private void settle(Lane lane, Batch<T> batch, HQueueException error) {
    lane.failures = 0;
    lane.isFull = error != null && error.getCode() == Code.NO_SPACE && lane.batches.size() > 1;
    end(lane, batch, error);
    if (batch.rest != null && error == null) {
      // The whole batch was not stored, and no longer can be.
      batch.rest.sequence = 0;
      batch.rest.mayBeStored = false;
    } else if (batch.rest != null && (batch.wasUnanswered || !batch.failedWith(Code.TOO_LARGE))) {
      end(lane, batch.rest, error);
    }
    while (error != null && !lane.batches.isEmpty() && failsAfter(lane.batches.getFirst(), error) && !lane.sent.contains(lane.batches.getFirst())) {
      end(lane, lane.batches.getFirst(), new HQueueException(Code.UNREACHABLE, "not sent, because an earlier batch failed: " + error.getMessage(), error));
    }
  }

  private void end(Lane lane, Batch<T> batch, HQueueException error) {
    remove(lane, batch);
    batch.freeMessages();
    report(batch, error);
  }

  /** Runs a step under the lock, and sends what is ready. If that breaks off, for example for lack of threads, nothing else would send it. */
  final void guarded(Runnable step) {
    synchronized (lock) {
      try {
        step.run();
        while (!changed.isEmpty()) {
          dispatch(changed.remove());
        }
      } catch (RuntimeException | Error error) {
        failAll(HQueueException.unexpected(error));
      }
    }
  }

  /** The calls in flight and the timers keep the old lanes, which stay empty, so they have no further effect. */
  void failAll(HQueueException error) {
    for (Lane lane : busy) {
      lane.sent.clear();
      while (!lane.batches.isEmpty()) {
        Batch<T> batch = lane.batches.getFirst();
        batch.mayBeStored |= batch.sequence != 0;
        end(lane, batch, error);
      }
    }
    busy.clear();
    lanes.clear();
  }
}
