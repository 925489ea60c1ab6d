package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Deque;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.function.BooleanSupplier;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Batches puts, and retries them without duplicating or reordering the messages of a partition. Thread-safe.
 *
 * <p>Futures are completed on the producer's threads, in order within a partition. A callback that blocks holds up its partition, so
 * use {@code thenAcceptAsync} with your executor for slow work.
 */
public final class Producer implements AutoCloseable {
  private static final Logger LOG = LoggerFactory.getLogger(Producer.class);
  private static final int CALLS_PER_OWNER = 4;
  /** A call takes no further batches beyond this size, which leaves them to calls in parallel. */
  private static final long CALL_BYTES = 2 << 20;
  /** Leaves room for the rest of a request. */
  private static final long MAX_MESSAGE_BYTES = Connection.MAX_REQUEST_BYTES - 1024;
  private static final ThreadLocal<Boolean> IN_CALLBACK = ThreadLocal.withInitial(() -> false);
  private static final Set<Producer> UNFLUSHED = ConcurrentHashMap.newKeySet();

  /** The batches of one partition. Only the first is ever in flight, so a retry cannot be overtaken. */
  private static final class Lane {
    final Deque<Batch> batches = new ArrayDeque<>();
    long lastSequence;
    int failures;
    /** Counts of messages, for flush. */
    long accepted;
    long settled;
  }

  /** The calls to one broker. Owners are kept apart so that one that hangs does not stall the others. */
  private static final class Owner {
    final Deque<Lane> ready = new ArrayDeque<>();
    int calls;
  }

  private final HQueue queue;
  private final String id = UUID.randomUUID().toString();
  private final ExecutorService threads = Executors.newCachedThreadPool(Threads.named("producer"));
  private final Routes routes;
  /** Guards the fields below. */
  private final Object lock = new Object();
  private final Map<Short, Lane> lanes = new HashMap<>();
  private final Map<String, Owner> owners = new HashMap<>();
  /** The threads that are running callbacks. */
  private final Set<Thread> completing = new HashSet<>();
  /** The batch that messages without a key join. */
  private Batch sticky;
  private long bufferedBytes;
  private HQueueException unreported;
  private boolean closed;

  Producer(HQueue queue) throws HQueueException {
    this.queue = queue;
    routes = new Routes(queue, threads);
    // Fails at once if the broker is too old or the caller may not produce.
    queue.brokers.callAny("publishMany", arguments(Collections.emptyList()), null);
  }

  /**
   * Queues a message for the partition of its key, or for any partition. Blocks while the buffer is full, and after a pause for the
   * partition count. The future completes when the message is durable, or fails with an {@link HQueueException}. Cancelling it does not
   * cancel the put.
   */
  public CompletableFuture<PutResult> send(Message message) {
    byte[] key = message.getKey();
    return send(key == null ? PutOptions.ANY_PARTITION : HQueue.partitionOf(key, routes.partitions()), message);
  }

  /** Like {@link #send(Message)}, for a given partition. */
  public CompletableFuture<PutResult> send(short partition, Message message) {
    CompletableFuture<PutResult> future = new CompletableFuture<>();
    long weight = Batch.weight(message);
    synchronized (lock) {
      try {
        check(partition, message, weight);
        awaitRoom(weight);
        enqueue(partition, message, weight, future);
      } catch (HQueueException error) {
        unreported = unreported == null ? error : unreported;
        future.completeExceptionally(error);
      }
    }
    return future;
  }

  /**
   * Waits until every message sent so far is stored or has failed.
   *
   * @throws HQueueException the first failure since the previous flush
   */
  public void flush() throws HQueueException {
    checkNotInCallback();
    synchronized (lock) {
      for (BooleanSupplier isFlushed = flushCondition(); !isFlushed.getAsBoolean();) {
        awaitChange();
      }
      HQueueException failure = unreported;
      unreported = null;
      if (failure != null) {
        throw failure;
      }
    }
  }

  /** Becomes true when the messages sent until now have settled. Needs the lock. */
  private BooleanSupplier flushCondition() {
    Map<Lane, Long> targets = new HashMap<>();
    lanes.values().forEach(lane -> targets.put(lane, lane.accepted));
    return () -> targets.entrySet().stream().allMatch(target -> target.getKey().settled >= target.getValue());
  }

  /** For a shutdown hook, which has nobody to throw to and must not wait for a callback that never returns. */
  static void flushAll() throws InterruptedException {
    for (Producer producer : UNFLUSHED) {
      producer.flushAtExit();
    }
  }

  private void flushAtExit() throws InterruptedException {
    long deadlineMs = Threads.nowMs() + queue.retryForMs + queue.brokers.dialer.timeoutMs;
    synchronized (lock) {
      BooleanSupplier isFlushed = flushCondition();
      while (!isFlushed.getAsBoolean() && Threads.nowMs() < deadlineMs && completing.stream().noneMatch(Threads::isExiting)) {
        lock.wait(Threads.EXIT_CHECK_MS);
      }
      if (!isFlushed.getAsBoolean() || unreported != null) {
        LOG.error("exiting with messages for {} that may not be stored", queue.name, unreported);
      }
    }
  }

  /** Rejects further messages and {@link #flush flushes}. */
  @Override
  public void close() throws HQueueException {
    checkNotInCallback();
    synchronized (lock) {
      closed = true;
      lock.notifyAll();
      releaseIfDone();
    }
    flush();
  }

  private static void checkNotInCallback() {
    if (IN_CALLBACK.get()) {
      throw new IllegalStateException("a producer's callback cannot wait for the producer");
    }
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

  /** A callback does not wait, because it may be what holds up the buffer. */
  private void awaitRoom(long weight) throws HQueueException {
    while (!closed && bufferedBytes > 0 && bufferedBytes + weight > queue.bufferBytes && !IN_CALLBACK.get()) {
      awaitChange();
    }
    if (closed) {
      throw new HQueueException(Code.CLOSED, "the producer has been closed");
    }
  }

  private void awaitChange() throws HQueueException {
    try {
      lock.wait();
    } catch (InterruptedException error) {
      throw HQueueException.interrupted(error);
    }
  }

  private void enqueue(short requested, Message message, long weight, CompletableFuture<PutResult> future) {
    boolean isAny = requested == PutOptions.ANY_PARTITION;
    short partition = !isAny ? requested : sticky != null && sticky.accepts(weight) ? sticky.partition : routes.pick();
    Lane lane = lanes.computeIfAbsent(partition, absent -> new Lane());
    boolean wasIdle = lane.batches.isEmpty();
    long deadlineMs = Threads.nowMs() + queue.retryForMs;
    // A message that joined an old batch would get much less than its time for retries.
    if (wasIdle || !lane.batches.getLast().accepts(weight) || deadlineMs - lane.batches.getLast().deadlineMs > 1000) {
      lane.batches.add(new Batch(partition, deadlineMs));
    }
    lane.batches.getLast().add(message, weight, future);
    lane.accepted++;
    if (bufferedBytes == 0) {
      UNFLUSHED.add(this);
    }
    bufferedBytes += weight;
    if (isAny) {
      sticky = lane.batches.getLast();
    }
    if (wasIdle) {
      dispatch(makeReady(lane));
    }
  }

  /** Queues a lane at its owner, whose address it returns. */
  private String makeReady(Lane lane) {
    String address = routes.owner(lane.batches.getFirst().partition);
    owners.computeIfAbsent(address, absent -> new Owner()).ready.add(lane);
    return address;
  }

  private void dispatch(String address) {
    Owner owner = owners.get(address);
    while (owner.calls < CALLS_PER_OWNER && !owner.ready.isEmpty()) {
      List<Batch> batches = new ArrayList<>();
      long bytes = 0;
      while (!owner.ready.isEmpty() && (bytes == 0 || bytes + owner.ready.getFirst().batches.getFirst().bytes <= CALL_BYTES)) {
        Lane lane = owner.ready.remove();
        Batch batch = lane.batches.getFirst();
        batch.sequence = batch.sequence == 0 ? ++lane.lastSequence : batch.sequence;
        batches.add(batch);
        bytes += batch.bytes;
      }
      owner.calls++;
      threads.execute(() -> publish(address, batches));
    }
  }

  private Encoder.Fields arguments(List<Batch> batches) {
    return out -> out.string(1, queue.name).structs(2, batches, batch -> batch.request(id));
  }

  private void publish(String address, List<Batch> batches) {
    IN_CALLBACK.set(true);
    try {
      routes.to(address).publish(arguments(batches), batches);
    } catch (HQueueException error) {
      // Another call has just closed the link to this owner.
      HQueueException failure = error.getCode() == Code.CLOSED ? new HQueueException(Code.UNREACHABLE, "cannot reach " + address) : error;
      batches.forEach(batch -> batch.error = failure);
    } catch (RuntimeException | Error error) {
      batches.forEach(batch -> batch.error = new HQueueException(Code.FAILED, error.toString(), error));
    }
    List<Lane> advanced = new ArrayList<>();
    for (Batch batch : batches) {
      if (batch.error == null) {
        routes.succeeded(address, batch.result);
      } else {
        routes.failed(address, batch.error);
      }
      if (batch.error == null || !retry(batch)) {
        advanced.add(settle(batch));
      }
    }
    synchronized (lock) {
      owners.get(address).calls--;
      Set<String> due = new HashSet<>(Collections.singleton(address));
      for (Lane lane : advanced) {
        lane.batches.remove();
        if (!lane.batches.isEmpty()) {
          due.add(makeReady(lane));
        }
      }
      due.forEach(this::dispatch);
      releaseIfDone();
    }
  }

  /** Schedules another attempt, if one can help. */
  private boolean retry(Batch batch) {
    synchronized (lock) {
      Lane lane = lanes.get(batch.partition);
      long leftMs = batch.deadlineMs - Threads.nowMs();
      if (batch.error.getCode() == Code.TOO_LARGE && batch.size() > 1 && !batch.mayBeStored) {
        // Only the broker knows its limit. Halving finds the message that exceeds it, and saves the others.
        lane.batches.remove();
        lane.batches.push(batch.slice(batch.size() / 2, batch.size()));
        lane.batches.push(batch.slice(0, batch.size() / 2));
        dispatch(makeReady(lane));
        return true;
      }
      if (!batch.error.isTransient() || leftMs <= 0) {
        return false;
      }
      LOG.debug("retrying a put to {} partition {}: {}", queue.name, batch.partition, batch.error.getMessage());
      batch.mayBeStored |= batch.error.mayHaveTakenEffect();
      Threads.after(Math.min(leftMs, Threads.backoffMs(lane.failures++)), () -> {
        synchronized (lock) {
          dispatch(makeReady(lane));
        }
      });
      return true;
    }
  }

  /** Completes a batch, and fails those whose time ran out behind it. The batch stays first in its lane, which keeps the lane busy. */
  private Lane settle(Batch batch) {
    List<Batch> done = new ArrayList<>(Collections.singleton(batch));
    Lane lane;
    synchronized (lock) {
      lane = lanes.get(batch.partition);
      lane.failures = 0;
      lane.batches.remove();
      while (batch.error != null && batch.error.isTransient() && !lane.batches.isEmpty() && lane.batches.getFirst().deadlineMs <= Threads.nowMs()) {
        Batch expired = lane.batches.remove();
        expired.error = new HQueueException(Code.UNREACHABLE, "not sent, because an earlier batch failed: " + batch.error.getMessage(), batch.error);
        done.add(expired);
      }
      lane.batches.push(batch);
      completing.add(Thread.currentThread());
    }
    done.forEach(Batch::complete);
    synchronized (lock) {
      completing.remove(Thread.currentThread());
      for (Batch each : done) {
        lane.settled += each.size();
        bufferedBytes -= each.bytes;
        sticky = sticky == each ? null : sticky;
      }
      if (bufferedBytes == 0) {
        routes.idle();
        UNFLUSHED.remove(this);
      }
      unreported = unreported == null ? batch.error : unreported;
      lock.notifyAll();
    }
    return lane;
  }

  private void releaseIfDone() {
    if (closed && bufferedBytes == 0) {
      routes.close();
      threads.shutdown();
      queue.producers.remove(this);
    }
  }
}
