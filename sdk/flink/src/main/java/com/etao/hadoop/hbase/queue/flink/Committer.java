package com.etao.hadoop.hbase.queue.flink;

import com.etao.hadoop.hbase.queue.Bookmark;
import com.etao.hadoop.hbase.queue.Fetcher;
import com.etao.hadoop.hbase.queue.HQueueException;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.NavigableMap;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.ArrayBlockingQueue;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import org.apache.flink.metrics.Counter;
import org.apache.flink.metrics.MetricGroup;
import org.apache.flink.util.concurrent.ExecutorThreadFactory;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Commits a reader's positions to the subscriber once their checkpoint is complete. A failed commit does not affect the job. */
final class Committer implements AutoCloseable {
  private static final Logger LOG = LoggerFactory.getLogger(Committer.class);
  private static final int MAX_PENDING_CHECKPOINTS = 100;
  private static final int FAILURES_PER_WARNING = 60;
  private static final long CLOSE_SECONDS = 10;

  private final SourceSettings settings;
  private final Fetcher fetcher;
  private final Counter failures;
  private final Consumer<String> warnings;
  private final NavigableMap<Long, List<Bookmark>> pending = new TreeMap<>();
  /** A newer commit replaces one that is still waiting. */
  private final ExecutorService thread = new ThreadPoolExecutor(0, 1, 1, TimeUnit.MINUTES, new ArrayBlockingQueue<>(1),
      new ExecutorThreadFactory("hqueue-commit"), new ThreadPoolExecutor.DiscardOldestPolicy());
  /** Only that thread uses these. */
  private Set<Bookmark> committed = Set.of();
  private int consecutiveFailures;

  Committer(SourceSettings settings, Fetcher fetcher, MetricGroup metrics) {
    this(settings, fetcher, metrics, LOG::warn);
  }

  Committer(SourceSettings settings, Fetcher fetcher, MetricGroup metrics, Consumer<String> warnings) {
    this.warnings = warnings;
    this.settings = settings;
    this.fetcher = fetcher;
    failures = metrics.counter("commitsFailed");
  }

  void snapshot(long checkpoint, List<Bookmark> positions) {
    if (settings.subscriber != null) {
      pending.put(checkpoint, positions);
    }
    if (pending.size() > MAX_PENDING_CHECKPOINTS) {
      pending.pollFirstEntry();
    }
  }

  void complete(long checkpoint) {
    List<Bookmark> positions = pending.get(checkpoint);
    pending.headMap(checkpoint, true).clear();
    if (positions != null) {
      thread.execute(() -> commit(positions));
    }
  }

  private void commit(List<Bookmark> positions) {
    List<Bookmark> changed = new ArrayList<>(positions);
    changed.removeAll(committed);
    try {
      if (!changed.isEmpty()) {
        fetcher.commit(settings.subscription(), changed);
      }
      committed = new HashSet<>(positions);
      consecutiveFailures = 0;
    } catch (HQueueException | RuntimeException error) {
      failures.inc();
      if (consecutiveFailures++ % FAILURES_PER_WARNING == 0) {
        warnings.accept("cannot commit to subscriber " + settings.subscriber + " of queue " + settings.endpoint.queue + ": " + error.getMessage());
      }
    }
  }

  /** Waits for the commit of the last checkpoint. */
  @Override
  public void close() throws InterruptedException {
    thread.shutdown();
    thread.awaitTermination(CLOSE_SECONDS, TimeUnit.SECONDS);
  }
}
