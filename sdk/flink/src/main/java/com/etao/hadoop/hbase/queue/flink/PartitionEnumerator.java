package com.etao.hadoop.hbase.queue.flink;

import com.etao.hadoop.hbase.queue.Bookmark;
import com.etao.hadoop.hbase.queue.Fetcher;
import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.Queue;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import org.apache.flink.api.connector.source.SourceEvent;
import org.apache.flink.api.connector.source.SplitEnumerator;
import org.apache.flink.api.connector.source.SplitEnumeratorContext;
import org.apache.flink.api.connector.source.SplitsAssignment;
import org.apache.flink.runtime.execution.SuppressRestartsException;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Creates one split for each partition, and assigns it to a reader. It runs on the JobManager. */
final class PartitionEnumerator implements SplitEnumerator<PartitionSplit, EnumeratorState> {
  private static final Logger LOG = LoggerFactory.getLogger(PartitionEnumerator.class);

  private final SourceSettings settings;
  private final SplitEnumeratorContext<PartitionSplit> context;
  private final Queue queue;
  private final Fetcher fetcher;
  private final List<PartitionSplit> unassigned;
  private int partitions;
  private Settlement settlement;

  PartitionEnumerator(SourceSettings settings, SplitEnumeratorContext<PartitionSplit> context, EnumeratorState state) throws HQueueException {
    this.settings = settings;
    this.context = context;
    queue = settings.endpoint.client(0).build();
    fetcher = queue.createFetcher(settings.scan());
    unassigned = new ArrayList<>(state.unassigned);
    partitions = state.partitions;
  }

  @Override
  public void start() {
    if (partitions == 0) {
      try {
        createInitialSplits();
      } catch (HQueueException error) {
        RuntimeException failure = new UncheckedIOException("cannot start reading queue " + settings.endpoint.queue + ": " + error.getMessage(), error);
        // A restart would send the same settings.
        throw error.getCode() == Code.INVALID || error.getCode() == Code.TOO_LARGE ? new SuppressRestartsException(failure) : failure;
      }
    }
    settlement = new Settlement(partitions);
    if (settings.stop == null) {
      context.callAsync(fetcher::origins, this::discovered, 0, settings.discoveryInterval.toMillis());
    }
  }

  /** This blocks the coordinator on purpose: a checkpoint without the result would let a restore resolve {@code latest} again. */
  private void createInitialSplits() throws HQueueException {
    List<Bookmark> committed = settings.subscriber == null ? null : fetcher.locate(settings.subscription());
    List<Bookmark> starts = settings.start.equals(SourceSettings.AT_SUBSCRIBER) ? committed : fetcher.locate(settings.start);
    List<Bookmark> stops = settings.stop == null ? null : fetcher.locate(settings.stop);
    for (Bookmark start : starts) {
      unassigned.add(new PartitionSplit(start, stops == null ? PartitionSplit.UNBOUNDED : stops.get(start.getPartition()).getId()));
    }
    partitions = starts.size();
  }

  private void discovered(List<Bookmark> origins, Throwable error) {
    if (error != null) {
      LOG.warn("cannot look for added partitions of queue {}: {}", settings.endpoint.queue, error.toString());
      return;
    }
    for (; partitions < origins.size(); partitions++) {
      unassigned.add(new PartitionSplit(origins.get(partitions), PartitionSplit.UNBOUNDED));
    }
    context.registeredReaders().keySet().forEach(this::assign);
    if (settlement.update(origins.size(), context.currentParallelism(), nowMs())) {
      context.registeredReaders().keySet().forEach(this::announce);
    }
  }

  @Override
  public void handleSourceEvent(int subtask, SourceEvent event) {
    settlement.ready(subtask, (ReaderReady) event, nowMs());
  }

  private static long nowMs() {
    return TimeUnit.NANOSECONDS.toMillis(System.nanoTime());
  }

  @Override
  public void addReader(int subtask) {
    assign(subtask);
    if (settings.stop == null) {
      announce(subtask);
    } else {
      context.signalNoMoreSplits(subtask);
    }
  }

  private void announce(int subtask) {
    context.sendEventToSourceReader(subtask, settlement.state());
  }

  private void assign(int subtask) {
    int readers = context.currentParallelism();
    List<PartitionSplit> splits = unassigned.stream().filter(split -> split.next.getPartition() % readers == subtask).collect(Collectors.toList());
    if (!splits.isEmpty()) {
      context.assignSplits(new SplitsAssignment<>(Map.of(subtask, splits)));
      unassigned.removeAll(new HashSet<>(splits));
    }
  }

  @Override
  public void addSplitsBack(List<PartitionSplit> splits, int subtask) {
    unassigned.addAll(splits);
  }

  @Override
  public void handleSplitRequest(int subtask, String host) {
    // Readers get their splits without asking.
  }

  @Override
  public EnumeratorState snapshotState(long checkpoint) {
    return new EnumeratorState(partitions, unassigned);
  }

  @Override
  public void close() throws IOException {
    queue.close();
  }
}
