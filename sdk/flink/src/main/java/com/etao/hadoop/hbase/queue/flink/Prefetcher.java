package com.etao.hadoop.hbase.queue.flink;

import com.etao.hadoop.hbase.queue.Bookmark;
import com.etao.hadoop.hbase.queue.Fetched;
import com.etao.hadoop.hbase.queue.Fetcher;
import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.io.IOException;
import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.apache.flink.runtime.execution.SuppressRestartsException;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Fetches a reader's partitions on its own thread, while the task's thread emits the previous replies. Thread-safe. */
final class Prefetcher implements AutoCloseable {
  private static final Logger LOG = LoggerFactory.getLogger(Prefetcher.class);
  /** The longest delay until a quiet partition's watermark advances, or an added or resumed split is read. */
  private static final Duration WAIT = Duration.ofMillis(500);
  private static final long RETRY_MS = 500;
  private static final int FAILURES_PER_WARNING = 60;
  private static final long CLOSE_MS = 2000;

  private final SourceSettings settings;
  private final Fetcher fetcher;
  private final Thread thread;
  private final Map<Short, PartitionSplit> splits = new HashMap<>();
  private final Set<String> paused = new HashSet<>();
  /** The next fetch starts once these have been taken. */
  private List<Fetched> replies = List.of();
  private CompletableFuture<Void> available = new CompletableFuture<>();
  private Throwable failure;

  Prefetcher(SourceSettings settings, Fetcher fetcher) {
    this.settings = settings;
    this.fetcher = fetcher;
    thread = new Thread(this::run, "hqueue-fetch-" + settings.endpoint.queue);
    thread.setDaemon(true);
  }

  synchronized void start() {
    if (thread.getState() == Thread.State.NEW) {
      thread.start();
    }
  }

  synchronized void add(List<PartitionSplit> added) {
    added.forEach(split -> splits.put(split.next.getPartition(), split));
    notifyAll();
  }

  synchronized void pauseOrResume(Collection<String> toPause, Collection<String> toResume) {
    paused.addAll(toPause);
    paused.removeAll(toResume);
    notifyAll();
  }

  /** Returns the waiting replies, if any. */
  synchronized List<Fetched> take() throws IOException {
    if (failure != null) {
      IOException error = new IOException("cannot read queue " + settings.endpoint.queue + ": " + failure.getMessage(), failure);
      if (failure instanceof HQueueException && ((HQueueException) failure).getCode() == Code.TOO_LARGE) {
        // The filter exceeds a limit, and would do so after a restart too.
        throw new SuppressRestartsException(error);
      }
      throw error;
    }
    List<Fetched> taken = replies;
    replies = List.of();
    if (taken.isEmpty() && available.isDone()) {
      available = new CompletableFuture<>();
    }
    notifyAll();
    return taken;
  }

  /** Is incomplete from a {@link #take} that found nothing until the next {@link #wakeReader}. */
  synchronized CompletableFuture<Void> available() {
    return available;
  }

  void wakeReader() {
    available().complete(null);
  }

  private void run() {
    try {
      fetchUntilInterrupted();
    } catch (Throwable error) {
      synchronized (this) {
        failure = error;
      }
      wakeReader();
    }
  }

  private void fetchUntilInterrupted() throws HQueueException, InterruptedException {
    for (int failures = 0; !Thread.interrupted();) {
      try {
        deliver(fetcher.fetch(awaitTurn(), WAIT));
        wakeReader();
        failures = 0;
      } catch (HQueueException error) {
        boolean awaitsNewQueue = error.getCode() == Code.NOT_FOUND && !settings.failsOnDataLoss;
        if (!error.isRetryable() && !awaitsNewQueue) {
          throw error;
        }
        if (failures++ % FAILURES_PER_WARNING == 0) {
          LOG.warn("cannot read queue {}, and will keep trying: {}", settings.endpoint.queue, error.getMessage());
        }
        Thread.sleep(RETRY_MS);
      }
    }
  }

  private synchronized List<Bookmark> awaitTurn() throws InterruptedException {
    while (!replies.isEmpty() || active().findAny().isEmpty()) {
      wait();
    }
    return active().map(split -> split.next).collect(Collectors.toList());
  }

  private Stream<PartitionSplit> active() {
    return splits.values().stream().filter(split -> !paused.contains(split.splitId()));
  }

  private synchronized void deliver(List<Fetched> fetched) {
    for (Fetched reply : fetched) {
      Bookmark next = reply.getNext();
      splits.computeIfPresent(next.getPartition(), (partition, split) -> split.endsWith(reply) ? null : new PartitionSplit(next, split.stop));
    }
    replies = fetched;
  }

  /** If the broker hangs, the thread outlives this call until its fetch times out. */
  @Override
  public void close() throws InterruptedException {
    thread.interrupt();
    thread.join(CLOSE_MS);
  }
}
