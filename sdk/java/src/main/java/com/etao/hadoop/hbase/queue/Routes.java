package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executor;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;

/** Where a producer sends a partition: to its owner if that can be reached, otherwise to the configured broker. Thread-safe. */
final class Routes implements AutoCloseable {
  private static final Log LOG = new Log(Routes.class);
  /** The least time between two refreshes, normally and while an owner cannot be reached. */
  private static final long REFRESH_MS = 250;
  private static final long RELINK_MS = 5000;
  /** Messages without a key avoid an owner for this long after a failure. */
  static final long AVOID_MS = 5000;
  /** How long the partition count in a reply is used for keys, and how long a key waits for a new one. */
  static final long COUNT_MS = 1000;
  private static final long RECOUNT_TIMEOUT_MS = 3000;
  private static final long WARN_MS = 300_000;

  private final HQueue queue;
  private final Executor executor;
  private final Uplinks uplinks;
  private final Map<String, Uplink> links = new ConcurrentHashMap<>();
  /** When the last call to an owner failed, unless one has succeeded since. */
  private final Map<String, Long> failedMs = new ConcurrentHashMap<>();
  private volatile List<String> owners;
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

  Routes(HQueue queue, Executor executor) throws HQueueException {
    this.queue = queue;
    this.executor = executor;
    uplinks = queue.client.uplinks;
    locate();
    probe(queue.brokers);
    uplinks.noteProducer(queue.name);
  }

  /** Fails if the broker is too old or the caller may not produce. */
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
          locate();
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

  /** Called when the producer has no batches left. */
  void idle() {
    countExpiresMs = Math.min(countExpiresMs, Threads.nowMs() + COUNT_MS);
  }

  /** Empty if the partition has no known owner. */
  String owner(int partition) {
    List<String> known = owners;
    return partition < known.size() ? known.get(partition) : "";
  }

  boolean exists(int partition) {
    return partition < partitions;
  }

  Uplink uplink(String owner) {
    return links.getOrDefault(owner, uplinks.configured);
  }

  /** Learns from an attempt, and gives each batch the error of the whole call, if any. It can block only if something has failed. */
  void record(String owner, Uplink link, List<Batch> batches, HQueueException error) {
    if (error != null) {
      // Another call has just closed the link, or the owner has been downgraded. The next attempt takes the configured broker.
      boolean isLinkGone = link != uplinks.configured && (error.getCode() == Code.CLOSED || error.getCode() == Code.UNSUPPORTED);
      HQueueException failure = isLinkGone ? new HQueueException(Code.UNREACHABLE, "cannot reach " + owner, error) : error;
      batches.forEach(batch -> batch.error = failure);
    }
    for (Batch batch : batches) {
      if (batch.error == null) {
        succeeded(owner, batch.result);
      } else {
        failed(owner, batch.error);
      }
    }
    if (batches.stream().anyMatch(batch -> batch.error != null && batch.error.getCode() == Code.INVALID && exists(batch.partition))) {
      // The partition may be gone, because the queue has been created again.
      countExpiresMs = Threads.nowMs();
      partitions(RECOUNT_TIMEOUT_MS);
    }
  }

  /** Chooses a random partition. A batch cannot change its partition once it is sent, so the owner should be up. */
  short pick() {
    int count = partitions;
    int random = ThreadLocalRandom.current().nextInt(count);
    for (int step = 0; step < count; step++) {
      String owner = owner((random + step) % count);
      Long failure = failedMs.get(owner);
      if (!owner.isEmpty() && (failure == null || Threads.nowMs() - failure > AVOID_MS)) {
        return (short) ((random + step) % count);
      }
    }
    return (short) random;
  }

  private void succeeded(String owner, PutResult result) {
    failedMs.remove(owner);
    if (result.forwarded || lacksOwner || result.partitions != owners.size()) {
      learn(result);
      startRefresh();
    }
    countExpiresMs = Threads.nowMs() + COUNT_MS;
  }

  private void failed(String owner, HQueueException error) {
    if (error.isTransient()) {
      failedMs.put(owner, Threads.nowMs());
    }
    // The configured broker has the last word on anything but an overload.
    if ((error.getCode() != Code.BUSY || error.needsAnotherBroker()) && unlink(owner)) {
      // The owner may also be the configured broker in use.
      queue.brokers.failed(owner, error);
    }
    startRefresh();
  }

  private synchronized void learn(PutResult result) {
    wantsLinks |= result.forwarded;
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
    queue.brokers.lookUp(connection -> {
      setOwners(Brokers.owners(connection, queue.name), wantsLinks ? Identity.of(connection, queue.name) : Identity.UNKNOWN);
      return null;
    });
  }

  private synchronized void setOwners(List<String> current, Identity source) {
    for (String owner : links.keySet()) {
      if (!source.matches(identity) || !current.contains(owner)) {
        unlink(owner);
      }
    }
    failedMs.keySet().retainAll(current);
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
