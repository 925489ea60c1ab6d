package com.etao.hadoop.hbase.queue.flink;

import com.etao.hadoop.hbase.queue.Fetcher;
import com.etao.hadoop.hbase.queue.HQueueException;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import org.apache.flink.util.concurrent.ExecutorThreadFactory;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Shows the brokers that the subscriber has a consumer. Commits cannot, because checkpoints may be rare and partitions quiet. */
final class Heartbeat implements AutoCloseable {
  private static final Logger LOG = LoggerFactory.getLogger(Heartbeat.class);
  /** A partition's new owner reports a missing consumer until the next heartbeat. An idle reader fetches twice as often as this. */
  private static final long INTERVAL_MS = 1000;

  private final Set<Short> partitions = ConcurrentHashMap.newKeySet();
  private final ScheduledExecutorService thread = Executors.newSingleThreadScheduledExecutor(new ExecutorThreadFactory("hqueue-heartbeat"));

  Heartbeat(SourceSettings settings, Fetcher fetcher) {
    if (settings.subscriber != null) {
      thread.scheduleWithFixedDelay(() -> send(fetcher, settings.subscriber), 0, INTERVAL_MS, TimeUnit.MILLISECONDS);
    }
  }

  void add(short partition) {
    partitions.add(partition);
  }

  private void send(Fetcher fetcher, String subscriber) {
    for (short partition : partitions) {
      try {
        fetcher.heartbeat(subscriber, partition);
      } catch (HQueueException | RuntimeException error) {
        // Fetches and commits warn of the same causes.
        LOG.debug("cannot send a heartbeat for partition {} of subscriber {}", partition, subscriber, error);
      }
    }
  }

  @Override
  public void close() {
    partitions.clear();
    thread.shutdownNow();
  }
}
