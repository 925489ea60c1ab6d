package com.etao.hadoop.hbase.queue.flink;

import com.etao.hadoop.hbase.queue.Bookmark;
import com.etao.hadoop.hbase.queue.Fetched;
import com.etao.hadoop.hbase.queue.Fetcher;
import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.Message;
import com.etao.hadoop.hbase.queue.Queue;
import java.io.IOException;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.apache.flink.api.connector.source.ReaderOutput;
import org.apache.flink.api.connector.source.SourceEvent;
import org.apache.flink.api.connector.source.SourceReader;
import org.apache.flink.api.connector.source.SourceReaderContext;
import org.apache.flink.core.io.InputStatus;
import org.apache.flink.metrics.Counter;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** One subtask of the source. All methods run on the task's thread. */
final class QueueReader<T> implements SourceReader<T, PartitionSplit> {
  private static final Logger LOG = LoggerFactory.getLogger(QueueReader.class);

  private final SourceSettings settings;
  private final MessageDeserializer<T> deserializer;
  private final Queue queue;
  private final Prefetcher prefetcher;
  private final Committer committer;
  private final Heartbeat heartbeat;
  private final EventTime eventTime;
  private final Counter records;
  private final Counter bytes;
  private final Counter losses;
  private final AtomicLong pendingRecords = new AtomicLong();
  private final Map<Short, SplitEmitter<T>> splits = new HashMap<>();
  /** The ends of the finished splits, which later checkpoints still commit. */
  private final List<Bookmark> finished = new ArrayList<>();
  private final Deque<Fetched> replies = new ArrayDeque<>();
  /** The split whose reply is being emitted, or null. */
  private SplitEmitter<T> current;
  private boolean hasNewAssignment;
  private boolean hasAllSplits;

  QueueReader(SourceSettings settings, MessageDeserializer<T> deserializer, SourceReaderContext context) throws HQueueException {
    this.settings = settings;
    this.deserializer = deserializer;
    queue = settings.endpoint.client(context.getIndexOfSubtask()).build();
    Fetcher fetcher = queue.createFetcher(settings.scan());
    prefetcher = new Prefetcher(settings, fetcher);
    committer = new Committer(settings, fetcher, context.metricGroup());
    eventTime = new EventTime(settings.watermarkDelay, splits.values(), context::sendSourceEventToCoordinator);
    records = context.metricGroup().getIOMetricGroup().getNumRecordsInCounter();
    bytes = context.metricGroup().getIOMetricGroup().getNumBytesInCounter();
    losses = context.metricGroup().counter("dataLosses");
    context.metricGroup().setPendingRecordsGauge(pendingRecords::get);
    heartbeat = new Heartbeat(settings, fetcher);
  }

  @Override
  public void start() {
    // Fetching starts with the enumerator's answer. If the task failed before that, Flink would report the lost event instead of the cause.
  }

  @Override
  public InputStatus pollNext(ReaderOutput<T> output) throws IOException {
    if (hasNewAssignment) {
      hasNewAssignment = false;
      createOutputs(output);
      eventTime.update(output);
    }
    if (eventTime.isPaused()) {
      return InputStatus.NOTHING_AVAILABLE;
    }
    if (current == null) {
      return beginReply(output);
    }
    Message message = current.next();
    if (message == null) {
      endReply(output);
      return InputStatus.MORE_AVAILABLE;
    }
    records.inc();
    bytes.inc(message.getValue().length);
    try {
      deserializer.deserialize(message, current);
    } catch (IOException error) {
      throw new IOException("cannot deserialize message " + message.getId() + " in partition " + message.getPartition() + " of queue "
          + settings.endpoint.queue, error);
    }
    eventTime.afterMessage(current);
    return InputStatus.MORE_AVAILABLE;
  }

  /** A split holds the watermark back only once it has an output. */
  private void createOutputs(ReaderOutput<T> output) {
    for (SplitEmitter<T> split : splits.values()) {
      if (split.output == null) {
        split.output = output.createOutputForSplit(split.snapshot().splitId());
      }
    }
  }

  private InputStatus beginReply(ReaderOutput<T> output) throws IOException {
    if (replies.isEmpty()) {
      replies.addAll(prefetcher.take());
    }
    Fetched reply = replies.poll();
    if (reply != null) {
      current = splits.get(reply.getNext().getPartition());
      checkForLoss(reply, current.snapshot());
      current.begin(reply);
      eventTime.beforeReply(output, current, reply);
      return InputStatus.MORE_AVAILABLE;
    }
    return splits.isEmpty() && hasAllSplits ? InputStatus.END_OF_INPUT : InputStatus.NOTHING_AVAILABLE;
  }

  private void endReply(ReaderOutput<T> output) {
    Fetched reply = current.end();
    PartitionSplit split = current.snapshot();
    boolean ends = split.endsWith(reply);
    if (ends || reply.getRemaining() >= 0) {
      pendingRecords.addAndGet(current.setRemaining(ends ? 0 : reply.getRemaining()));
    }
    if (ends) {
      splits.remove(split.next.getPartition());
      finished.add(split.next);
      output.releaseOutputForSplit(split.splitId());
    } else {
      eventTime.afterReply(current, reply);
    }
    current = null;
  }

  private void checkForLoss(Fetched reply, PartitionSplit split) throws IOException {
    if (!reply.isRecreated() && !reply.hasGap()) {
      return;
    }
    String loss = reply.isRecreated()
        ? "queue " + settings.endpoint.queue + " was created again, or is not the queue that this job was reading (" + split + ")"
        : "unread messages of queue " + settings.endpoint.queue + " have expired, were removed or are damaged (" + split + ")";
    if (settings.failsOnDataLoss) {
      throw new IOException(loss + ". To continue with what is stored, set failOnDataLoss(false) or 'scan.fail-on-data-loss' = 'false'");
    }
    losses.inc();
    LOG.warn("{}; continuing with what is stored", loss);
  }

  @Override
  public CompletableFuture<Void> isAvailable() {
    return Objects.requireNonNullElseGet(eventTime.endOfPause(), prefetcher::available);
  }

  @Override
  public void addSplits(List<PartitionSplit> added) {
    for (PartitionSplit split : added) {
      if (split.stop.equals(PartitionSplit.UNBOUNDED) != (settings.stop == null)) {
        throw new IllegalStateException("a restored source cannot change between bounded and unbounded: start it without its state");
      }
      splits.put(split.next.getPartition(), new SplitEmitter<>(split));
      heartbeat.add(split.next.getPartition());
      hasNewAssignment = true;
    }
    prefetcher.add(added);
    prefetcher.wakeReader();
  }

  @Override
  public void notifyNoMoreSplits() {
    hasAllSplits = true;
    prefetcher.start();
    prefetcher.wakeReader();
  }

  @Override
  public void handleSourceEvents(SourceEvent event) {
    eventTime.assign((PartitionsAssigned) event);
    hasNewAssignment = true;
    prefetcher.start();
    prefetcher.wakeReader();
  }

  @Override
  public void pauseOrResumeSplits(Collection<String> toPause, Collection<String> toResume) {
    prefetcher.pauseOrResume(toPause, toResume);
  }

  @Override
  public List<PartitionSplit> snapshotState(long checkpoint) {
    List<PartitionSplit> state = splits.values().stream().map(SplitEmitter::snapshot).collect(Collectors.toList());
    committer.snapshot(checkpoint, Stream.concat(finished.stream(), state.stream().map(split -> split.next)).collect(Collectors.toList()));
    return state;
  }

  @Override
  public void notifyCheckpointComplete(long checkpoint) {
    committer.complete(checkpoint);
  }

  @Override
  public void close() throws Exception {
    try (queue; committer; heartbeat) {
      prefetcher.close();
    }
  }
}
