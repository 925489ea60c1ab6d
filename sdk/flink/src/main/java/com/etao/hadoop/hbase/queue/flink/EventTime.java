package com.etao.hadoop.hbase.queue.flink;

import com.etao.hadoop.hbase.queue.Fetched;
import java.time.Duration;
import java.util.Collection;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import org.apache.flink.api.common.eventtime.Watermark;
import org.apache.flink.api.connector.source.ReaderOutput;

/**
 * Controls a reader's watermarks and idleness, so that event time does not pass the messages of an added partition.
 *
 * <p>A reader without partitions is idle, and Flink then ignores it until it has emitted a watermark that is not behind the job's. The other
 * readers have to wait for that:
 *
 * <ol>
 * <li>A reply shows more partitions than are assigned. Its reader stops its watermark before it emits the messages.
 * <li>The enumerator assigns the partitions. Readers that were idle may now advance, and answer with {@link ReaderReady} once they have.
 *     The others answer at once, because watermark alignment may keep them from reading.
 * <li>When all have answered, the partitions are settled, and every reader continues.
 * </ol>
 */
final class EventTime {
  static final long NOT_READY = Long.MAX_VALUE;
  /** More than twice Flink's default interval between watermarks, and half of the time that {@link Settlement} allows. */
  private static final long PAUSE_MS = 500;

  /** Null if the watermarks come from the job's own strategy. */
  private final Duration delay;
  private final Collection<? extends SplitEmitter<?>> splits;
  private final Consumer<ReaderReady> enumerator;
  /** Null in a bounded source, which ignores added partitions. */
  private PartitionsAssigned assigned;
  /** The partition count in the latest reply. */
  private int existing;
  /** Whether a settled partition has had a reason to advance since partitions were added. */
  private boolean hasAdvanced;
  /** The id of an output without records, or null. It stops the watermark whichever strategy generates it. */
  private String hold;
  /** How long the reader's watermark may need to reach the job's. */
  private long readyInMs;
  private long answeredMs = NOT_READY;
  /** Completes when the reader may emit records again. Null if it has not paused. */
  private CompletableFuture<Void> pause;

  /** {@code splits} is a view of the reader's splits. */
  EventTime(Duration delay, Collection<? extends SplitEmitter<?>> splits, Consumer<ReaderReady> enumerator) {
    this.delay = delay;
    this.splits = splits;
    this.enumerator = enumerator;
  }

  /** The reader must call {@link #update} before it emits anything more. */
  void assign(PartitionsAssigned event) {
    assigned = event;
    answeredMs = NOT_READY;
    answer();
  }

  void update(ReaderOutput<?> output) {
    if (assigned == null) {
      return;
    }
    hasAdvanced &= existing > assigned.settled;
    // A new id for each count restarts the timeout of a strategy with idleness.
    String wanted = existing > assigned.count || hasAdvanced ? "up-to-" + existing : null;
    if (!Objects.equals(wanted, hold)) {
      if (wanted != null) {
        output.createOutputForSplit(wanted);
      }
      if (hold != null) {
        output.releaseOutputForSplit(hold);
      }
      hold = wanted;
    }
    if (splits.isEmpty()) {
      readyInMs = NOT_READY;
      output.markIdle();
    }
    checkReadiness();
  }

  void beforeReply(ReaderOutput<?> output, SplitEmitter<?> split, Fetched reply) {
    if (existing != reply.getPartitionCount()) {
      existing = reply.getPartitionCount();
      splits.stream().filter(each -> each.partition() < existing).forEach(SplitEmitter::markPresent);
    }
    boolean hasMessages = !reply.getMessages().isEmpty();
    hasAdvanced |= assigned != null && split.partition() < assigned.settled && (hasMessages || delay != null);
    update(output);
    if (split.partition() >= existing) {
      split.markAbsent();
      readyInMs = splits.stream().allMatch(SplitEmitter::isAbsent) ? NOT_READY : readyInMs;
    } else if (emitsWatermarks() && hasMessages) {
      split.output.emitWatermark(new Watermark(reply.getMessages().get(0).getId().getTimestamp() - 1));
      setReady(split, 0);
    } else if (emitsWatermarks() && reply.getCaughtUpMs() >= 0) {
      // The watermark of an empty partition is behind the clock, whereas the job's may be that of a recent message.
      setReady(split, delay.toMillis());
    }
  }

  void afterMessage(SplitEmitter<?> split) {
    if (delay == null && split.hasRecords()) {
      setReady(split, 0);
    }
  }

  /** Ids rise, so no later message is older than the next id. At the end of the partition, only a put in flight can be older than the fetch. */
  void afterReply(SplitEmitter<?> split, Fetched reply) {
    if (emitsWatermarks() && !split.isAbsent()) {
      long nextMs = split.snapshot().next.getId().getTimestamp();
      split.output.emitWatermark(new Watermark(Math.max(nextMs - 1, reply.getCaughtUpMs() - delay.toMillis())));
    }
  }

  /**
   * Whether the reader has to leave its thread free. Flink generates the watermarks of the job's strategy on that thread, between records, so a
   * slow record would hold back the watermark that the reader has just promised.
   */
  boolean isPaused() {
    if (pause != null && pause.isDone()) {
      pause = null;
    }
    return pause != null;
  }

  /** The end of the pause that {@link #isPaused} has reported, or null. */
  CompletableFuture<Void> endOfPause() {
    return pause;
  }

  private boolean emitsWatermarks() {
    return delay != null && hold == null;
  }

  private void setReady(SplitEmitter<?> split, long inMs) {
    if (inMs < split.readyInMs) {
      split.readyInMs = inMs;
      checkReadiness();
    }
  }

  /** The reader's watermark is the lowest of its splits', so all of them need one. */
  private void checkReadiness() {
    if (readyInMs > 0 && hold == null) {
      long slowestMs = splits.stream().filter(split -> !split.isAbsent()).mapToLong(split -> split.readyInMs).max().orElse(NOT_READY);
      readyInMs = Math.min(readyInMs, slowestMs);
      answer();
    }
  }

  private void answer() {
    if (assigned == null || assigned.settled == assigned.count) {
      return;
    }
    long waitMs = splits.stream().anyMatch(split -> split.partition() < assigned.count) ? readyInMs : 0;
    if (waitMs < answeredMs) {
      answeredMs = waitMs;
      enumerator.accept(new ReaderReady(assigned.count, waitMs));
      if (delay == null) {
        pause = new CompletableFuture<Void>().completeOnTimeout(null, PAUSE_MS, TimeUnit.MILLISECONDS);
      }
    }
  }
}
