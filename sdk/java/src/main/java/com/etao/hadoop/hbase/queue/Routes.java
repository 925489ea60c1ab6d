package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executor;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.function.IntPredicate;

/** Where a publisher sends a partition: to its owner if that can be reached, otherwise to the configured broker. Thread-safe. */
final class Routes implements AutoCloseable {
  private static final Log LOG = new Log(Routes.class);
  /** The least time between two refreshes, normally and while an owner cannot be reached. */
  private static final long REFRESH_MS = 250;
  private static final long RELINK_MS = 5000;
  /** Messages without a key avoid a partition and its owner for this long after a failure. */
  private static final long AVOID_MS = 5000;
  /** How long the partition count in a reply is used for keys, and how long a key waits for a new one. */
  private static final long COUNT_MS = 1000;
  private static final long RECOUNT_TIMEOUT_MS = 3000;
  private static final long WARN_MS = 300_000;

  private final HQueue queue;
  private final Executor executor;
  private final Uplinks uplinks;
  private final Map<String, Uplink> links = new ConcurrentHashMap<>();
  private final Map<Short, Long> avoidedUntilMs = new ConcurrentHashMap<>();
  /** The random start spreads the messages of processes that send only one. */
  private int lastPicked = ThreadLocalRandom.current().nextInt(Short.MAX_VALUE);
  private boolean mayLink;
  private volatile List<String> owners = Collections.emptyList();
  private volatile int partitions;
  private volatile long countExpiresMs;
  private CountDownLatch recounted = new CountDownLatch(0);
  private volatile boolean lacksOwner;
  /** Advertised addresses are not dialed until a put has been forwarded. */
  private volatile boolean wantsLinks;
  /** Of the configured broker that named the owners. */
  private volatile Identity identity = Identity.UNKNOWN;
  private long nextWarningMs = Threads.nowMs();
  private boolean refreshing;
  private long nextRefreshMs = Threads.nowMs();
  private boolean closed;

  /** These routes lead only to the configured brokers, so they need not be closed. They know no partition until {@link #locate(int)}. */
  Routes(HQueue queue) {
    this.queue = queue;
    uplinks = queue.client.uplinks;
    executor = uplinks.threads;
  }

  static Routes toOwners(HQueue queue) throws HQueueException {
    Routes routes = new Routes(queue);
    routes.mayLink = true;
    routes.locate();
    routes.probe(queue.brokers);
    routes.uplinks.noteProducer(queue.name);
    return routes;
  }

  /** Fails if the caller may not produce. */
  private void probe(Brokers brokers) throws HQueueException {
    brokers.lookUp(connection -> connection.call(PublishCall.METHOD, PublishCall.arguments(queue.name, Collections.emptyList()), null));
  }

  /** Asks a broker if the count is old: an idle producer gets no replies, so it would not notice added partitions. */
  int partitions(long timeoutMs) {
    if (Threads.nowMs() >= countExpiresMs) {
      try {
        if (!startRecount().await(Math.min(timeoutMs, RECOUNT_TIMEOUT_MS), TimeUnit.MILLISECONDS) && timeoutMs > 0) {
          keepCount();
        }
      } catch (InterruptedException error) {
        Thread.currentThread().interrupt();
      }
    }
    return partitions;
  }

  private synchronized CountDownLatch startRecount() {
    if (!closed && recounted.getCount() == 0) {
      CountDownLatch done = new CountDownLatch(1);
      long deadlineMs = Threads.nowMs() + RECOUNT_TIMEOUT_MS;
      executor.execute(() -> {
        try {
          queue.brokers.lookUpAfterPause(this::locateOn);
        } catch (HQueueException error) {
          // If this took longer than the wait, batches may have been stored since.
          if (Threads.nowMs() < deadlineMs) {
            keepCount();
          }
        } finally {
          done.countDown();
        }
      });
      recounted = done;
    }
    return recounted;
  }

  /** Keeps the old count until a batch is stored or none is left, so that an outage delays {@code send} only once. */
  private void keepCount() {
    countExpiresMs = Long.MAX_VALUE;
  }

  /** Ends {@link #keepCount} when no reply will bring a new count. */
  void idle() {
    countExpiresMs = Math.min(countExpiresMs, Threads.nowMs() + COUNT_MS);
  }

  /** Empty if the partition has no known owner. */
  String owner(int partition) {
    List<String> known = owners;
    return partition < known.size() ? known.get(partition) : "";
  }

  boolean exists(int partition) {
    return partition >= 0 && partition < partitions;
  }

  /** The last known partition count, or 0. */
  int count() {
    return partitions;
  }

  Uplink uplink(String owner) {
    return links.getOrDefault(owner, uplinks.configured);
  }

  /** Learns from an attempt, and gives each batch the error of the whole call, if any. It can block only if something has failed. */
  void record(String owner, Uplink link, List<? extends Batch<?>> batches, HQueueException error) {
    if (error != null) {
      // Another call has just closed the link. The next attempt takes the configured broker.
      boolean isLinkGone = link != uplinks.configured && error.getCode() == Code.CLOSED;
      HQueueException failure = isLinkGone ? new HQueueException(Code.UNREACHABLE, "cannot reach " + owner, error) : error;
      batches.forEach(batch -> batch.error = failure);
    }
    boolean mayBeGone = false;
    for (Batch<?> batch : batches) {
      if (batch.error == null) {
        succeeded(batch.result);
      } else {
        failed(owner, batch.partition, batch.error);
        mayBeGone |= batch.failedWith(Code.INVALID) && exists(batch.partition);
      }
    }
    if (mayBeGone) {
      // The partition may be gone, because the queue has been created again.
      countExpiresMs = Threads.nowMs();
      partitions(RECOUNT_TIMEOUT_MS);
    }
  }

  /** Takes the partitions in turn. It avoids those that have failed and, if it can, the others of their owners. It needs the publisher's lock. */
  short pick() {
    Set<String> suspects = new HashSet<>();
    if (!avoidedUntilMs.isEmpty()) {
      avoidedUntilMs.values().removeIf(untilMs -> untilMs <= Threads.nowMs());
      avoidedUntilMs.keySet().forEach(partition -> suspects.add(owner(partition)));
    }
    if (!advanceTo(partition -> isUp(partition) && !suspects.contains(owner(partition))) && !advanceTo(this::isUp)) {
      advanceTo(partition -> true);
    }
    return (short) lastPicked;
  }

  private boolean advanceTo(IntPredicate isWanted) {
    int count = partitions;
    for (int step = 1; step <= count; step++) {
      if (isWanted.test((lastPicked + step) % count)) {
        lastPicked = (lastPicked + step) % count;
        return true;
      }
    }
    return false;
  }

  boolean isUp(int partition) {
    return !owner(partition).isEmpty() && !avoidedUntilMs.containsKey((short) partition);
  }

  void avoid(short partition) {
    avoidedUntilMs.put(partition, Threads.nowMs() + AVOID_MS);
  }

  private void succeeded(PutResult result) {
    avoidedUntilMs.remove(result.getPartition());
    if (result.partitions == 0) {
      idle();
      return;
    }
    if ((mayLink && result.forwarded) || lacksOwner || result.partitions != owners.size()) {
      learn(result);
      startRefresh();
    }
    countExpiresMs = Threads.nowMs() + COUNT_MS;
  }

  private void failed(String owner, short partition, HQueueException error) {
    if (JobSender.isOutage(error) && exists(partition)) {
      avoid(partition);
    }
    // The configured broker has the last word on anything but an overload.
    if ((error.getCode() != Code.BUSY || error.needsAnotherBroker()) && unlink(owner)) {
      // The owner may also be the configured broker in use.
      queue.brokers.failed(owner, error);
    }
    startRefresh();
  }

  private synchronized void learn(PutResult result) {
    wantsLinks |= mayLink && result.forwarded;
    partitions = Math.max(partitions, result.partitions);
  }

  private synchronized void startRefresh() {
    if (!closed && !refreshing && Threads.nowMs() >= nextRefreshMs) {
      executor.execute(this::refresh);
      refreshing = true;
    }
  }

  private void refresh() {
    boolean reachedAll = true;
    try {
      locate();
      for (String owner : new HashSet<>(owners)) {
        if (identity != Identity.UNKNOWN && !owner.isEmpty() && !links.containsKey(owner)) {
          reachedAll &= link(owner);
        }
      }
    } catch (HQueueException error) {
      LOG.debug("cannot locate the partitions of {}: {}", queue.name, error.getMessage());
    } finally {
      synchronized (this) {
        refreshing = false;
        nextRefreshMs = Threads.nowMs() + (reachedAll ? REFRESH_MS : RELINK_MS);
      }
    }
  }

  private void locate() throws HQueueException {
    queue.brokers.lookUp(this::locateOn);
  }

  /** Makes one try, for a caller that has its own deadline. */
  Void locate(int patienceMs) throws HQueueException {
    return queue.brokers.tryInTurn(true, patienceMs, this::locateOn, none -> null);
  }

  private Void locateOn(Connection connection) throws HQueueException {
    setOwners(Brokers.owners(connection, queue.name), wantsLinks ? Identity.of(connection, queue.name) : Identity.UNKNOWN);
    return null;
  }

  private synchronized void setOwners(List<String> current, Identity source) {
    for (String owner : links.keySet()) {
      if (!source.matches(identity) || !current.contains(owner)) {
        unlink(owner);
      }
    }
    identity = source;
    owners = current;
    partitions = current.size();
    countExpiresMs = Threads.nowMs() + COUNT_MS;
    lacksOwner = current.contains("");
  }

  private boolean link(String owner) {
    Identity expected = identity;
    Uplink link = uplinks.acquire(owner, queue.name, expected);
    try {
      probe(link.brokers);
      if (add(owner, link, expected)) {
        return true;
      }
    } catch (HQueueException error) {
      if (error.isForeign()) {
        uplinks.withdraw(link);
      }
      if (error.isForeign() && Threads.nowMs() >= nextWarningMs) {
        nextWarningMs = Threads.nowMs() + WARN_MS;
        LOG.warn("puts to {} go through the configured broker: {}", queue.name, error.getMessage());
      } else {
        LOG.debug("cannot reach the owner {} directly: {}", owner, error.getMessage());
      }
    }
    uplinks.release(link);
    return false;
  }

  /** Returns whether there was a link. */
  private boolean unlink(String owner) {
    Uplink link = links.remove(owner);
    if (link != null) {
      uplinks.release(link);
    }
    return link != null;
  }

  private synchronized boolean add(String owner, Uplink link, Identity verified) {
    return !closed && verified.matches(identity) && links.putIfAbsent(owner, link) == null;
  }

  @Override
  public synchronized void close() {
    closed = true;
    links.keySet().forEach(this::unlink);
  }
}
