package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executor;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Where a producer sends a partition: to its owner if that can be reached, otherwise to the configured broker. Thread-safe. */
final class Routes implements AutoCloseable {
  private static final Logger LOG = LoggerFactory.getLogger(Routes.class);
  /** The least time between two refreshes, normally and while an owner cannot be reached. */
  private static final long REFRESH_MS = 250;
  private static final long RELINK_MS = 5000;
  /** Messages without a key avoid an owner for this long after a failure. */
  private static final long AVOID_MS = 5000;
  /** How long the partition count in a reply is used for keys, and how long a key waits for a new one. */
  private static final long COUNT_MS = 1000;
  private static final long RECOUNT_TIMEOUT_MS = 3000;

  private final HQueue queue;
  private final Executor executor;
  private final Map<String, Brokers> links = new ConcurrentHashMap<>();
  /** When the last call to an owner failed, unless one has succeeded since. */
  private final Map<String, Long> failedMs = new ConcurrentHashMap<>();
  private volatile List<String> owners;
  private volatile int partitions;
  private volatile long countExpiresMs;
  private CountDownLatch recounted = new CountDownLatch(0);
  private volatile boolean lacksOwner;
  /** Advertised addresses are not dialed until a put has been forwarded. */
  private volatile boolean wantsLinks;
  private boolean refreshing;
  private long nextRefreshMs = Threads.nowMs();
  private boolean closed;

  Routes(HQueue queue, Executor executor) throws HQueueException {
    this.queue = queue;
    this.executor = executor;
    setOwners(queue.brokers.owners(queue.name));
  }

  /** Asks a broker if the count is old: an idle producer gets no replies, so it would not notice added partitions. */
  int partitions() {
    if (Threads.nowMs() >= countExpiresMs) {
      try {
        if (!startRecount().await(RECOUNT_TIMEOUT_MS, TimeUnit.MILLISECONDS)) {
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
      recounted = done;
      long deadlineMs = Threads.nowMs() + RECOUNT_TIMEOUT_MS;
      executor.execute(() -> {
        try {
          setOwners(queue.brokers.owners(queue.name));
        } catch (HQueueException error) {
          // If this took longer than the wait, batches may have been stored since.
          if (Threads.nowMs() < deadlineMs) {
            keepCount();
          }
        } finally {
          done.countDown();
        }
      });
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

  Brokers to(String owner) {
    return links.getOrDefault(owner, queue.brokers);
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

  void succeeded(String owner, PutResult result) {
    failedMs.remove(owner);
    if (result.forwarded || lacksOwner || result.partitions > owners.size()) {
      learn(result);
      startRefresh();
    }
    countExpiresMs = Threads.nowMs() + COUNT_MS;
  }

  void failed(String owner, HQueueException error) {
    if (error.isTransient()) {
      failedMs.put(owner, Threads.nowMs());
    }
    // The configured broker has the last word on anything but an overload, since the link may lead elsewhere by now.
    Brokers link = error.getCode() == Code.BUSY && !error.needsAnotherBroker() ? null : links.remove(owner);
    if (link != null) {
      link.close();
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
      refreshing = true;
      executor.execute(this::refresh);
    }
  }

  private void refresh() {
    boolean reachedAll = true;
    try {
      List<String> current = queue.brokers.owners(queue.name);
      setOwners(current);
      for (String owner : new HashSet<>(current)) {
        if (wantsLinks && !owner.isEmpty() && !links.containsKey(owner)) {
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

  private synchronized void setOwners(List<String> current) {
    owners = current;
    partitions = current.size();
    countExpiresMs = Threads.nowMs() + COUNT_MS;
    lacksOwner = current.contains("");
  }

  /** Behind NAT or a tunnel, an advertised address may lead to another cluster. The queue's creation time tells them apart. */
  private boolean link(String owner) throws HQueueException {
    Long expected = createdMs(queue.brokers);
    Brokers link = queue.brokers.only(owner);
    try {
      if (Objects.equals(createdMs(link), expected) && add(owner, link)) {
        return true;
      }
    } catch (HQueueException error) {
      LOG.debug("cannot reach the owner {} directly: {}", owner, error.getMessage());
    }
    link.close();
    return false;
  }

  private Long createdMs(Brokers brokers) throws HQueueException {
    return brokers.callAny("describeQueue", out -> out.string(1, queue.name), in -> in.only(6, Decoder::i64));
  }

  private synchronized boolean add(String owner, Brokers link) {
    if (!closed) {
      links.put(owner, link);
    }
    return !closed;
  }

  @Override
  public synchronized void close() {
    closed = true;
    links.values().forEach(Brokers::close);
  }
}
