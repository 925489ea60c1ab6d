package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import java.util.stream.IntStream;

/**
 * Reads from positions that the application stores itself, for example in the same transaction as its results. Only one thread at a time
 * may {@link #fetch}. The other methods are thread-safe. A fetcher has no resources of its own.
 *
 * <pre>{@code
 * Fetcher fetcher = orders.createFetcher(new Scan());
 * for (Fetched fetched : fetcher.fetch(fetcher.locate("earliest"), Duration.ofSeconds(1))) {
 *   if (fetched.hasGap() || fetched.isRecreated()) {
 *     throw new IllegalStateException("unread messages are gone");
 *   }
 *   fetched.getMessages().forEach(item -> System.out.println("fetched " + item.getText()));
 *   byte[] position = fetched.getNext().toBytes();  // Store this, and continue from Bookmark.fromBytes(position).
 * }
 * }</pre>
 *
 * <p>To let {@code hqueue status} show your lag, {@link #commit} your bookmarks, and send a {@link #heartbeat} for each of your partitions at least
 * once a minute. If you recover by producing everything again from a bookmark, call {@link Producer#stopAtFirstFailure}, so that no message
 * overtakes one that failed.
 */
public final class Fetcher {
  private static final Log LOG = new Log(Fetcher.class);
  private static final long MAX_WAIT_MS = 30_000;
  /** The longest wait for each partition of a round that cannot cover them all. */
  private static final long SHORT_WAIT_MS = 1;
  private static final long RETRY_MS = 1000;
  private static final int PEEK_BYTES = 64 << 10;

  private final HQueue queue;
  private final Scan scan;
  private final RoundWidth width = new RoundWidth();
  /** When to ask again for each partition whose last fetch failed. */
  private final Map<Short, Long> retryAtMs = new HashMap<>();
  /** Rounds start after this partition, so that all get their turn. */
  private int lastPartition = -1;
  /** How many partitions have been asked since one had messages. */
  private long emptyReplies;
  private int knownPartitions = Integer.MAX_VALUE;

  Fetcher(HQueue queue, Scan scan) {
    if (scan.start != null || scan.stop != null) {
      throw new IllegalArgumentException("a fetcher reads from bookmarks, so its scan cannot have a range");
    }
    this.queue = queue;
    this.scan = scan.copy();
  }

  /** Returns a bookmark for each partition, in order, before the first message that it ever had. Use these for added partitions. */
  public List<Bookmark> origins() throws HQueueException {
    long createdMs = createdMs();
    return IntStream.range(0, queue.getPartitionCount()).mapToObj(partition -> Bookmark.origin(createdMs, partition)).collect(Collectors.toList());
  }

  /** Returns a bookmark for each partition, in order, at {@code earliest}, {@code latest}, {@code -10m}, an RFC 3339 time or an id. */
  public List<Bookmark> locate(String position) throws HQueueException {
    List<Bookmark> bookmarks = new ArrayList<>();
    for (Bookmark origin : origins()) {
      Fetched first = peek(origin, position, null);
      // The oldest message may be about to expire, which is not a loss to a reader that has not started.
      bookmarks.add(first.getMessages().isEmpty() ? first.getNext() : origin.moveTo(first.getNext(0).getId(), Bookmark.UNKNOWN));
    }
    return bookmarks;
  }

  /** Returns a bookmark for each partition, in order, at a pull subscriber's committed position. Creates the subscriber if it is missing. */
  public List<Bookmark> locate(Subscription subscription) throws HQueueException {
    create(subscription);
    List<Bookmark> bookmarks = new ArrayList<>();
    for (Bookmark origin : origins()) {
      Fetched first = peek(origin, null, subscription.name);
      MessageID id = first.committed == null ? first.getNext(0).getId() : first.committed;
      // Expecting a message at this position makes the first fetch report the subscriber's gap.
      bookmarks.add(origin.moveTo(id, first.hasGap() ? Bookmark.STORED : Bookmark.UNKNOWN));
    }
    return bookmarks;
  }

  /**
   * Reads from these bookmarks, at most one per partition, and waits up to {@code wait} for a first message. The result may come earlier and
   * leave out partitions, which later calls cover. Offline partitions are logged and tried again later.
   */
  public List<Fetched> fetch(Collection<Bookmark> from, Duration wait) throws HQueueException {
    if (from.stream().map(Bookmark::getPartition).distinct().count() < from.size()) {
      throw new IllegalArgumentException("two bookmarks have the same partition");
    }
    long nowMs = Threads.nowMs();
    int maxPartitions = width.of(from);
    List<Bookmark> group = from.stream().filter(bookmark -> retryAtMs.getOrDefault(bookmark.getPartition(), nowMs) <= nowMs)
        .sorted(Comparator.comparingInt(bookmark -> Math.floorMod(bookmark.getPartition() - lastPartition - 1, Short.MAX_VALUE)))
        .limit(maxPartitions).collect(Collectors.toList());
    long waitMs = Math.min(Threads.millis(wait), group.size() == from.size() ? MAX_WAIT_MS : RETRY_MS);
    if (group.isEmpty()) {
      Threads.sleep(waitMs);
      return Collections.emptyList();
    }
    boolean isPartial = group.size() == maxPartitions && group.size() < from.size();
    if (isPartial) {
      waitMs = emptyReplies < from.size() ? 0 : Math.min(waitMs, SHORT_WAIT_MS * maxPartitions);
    }
    List<Fetched> results = fetchGroup(group, waitMs);
    // A broker that is short of memory serves the first calls of a round, so complete rounds rotate too.
    lastPartition = group.get(isPartial || results.size() < group.size() ? results.size() - 1 : 0).getPartition();
    return results;
  }

  /**
   * Moves a pull subscriber forward to these bookmarks, and creates it if it is missing. Bookmarks of another queue are ignored. If a
   * partition is offline, the others are committed before this fails.
   */
  public void commit(Subscription subscription, Collection<Bookmark> bookmarks) throws HQueueException {
    List<Bookmark> origins = origins();
    HQueueException offline = null;
    for (Bookmark bookmark : bookmarks) {
      try {
        if (bookmark.getPartition() < origins.size() && bookmark.queueCreatedMs == origins.get(0).queueCreatedMs) {
          commitPartition(subscription, bookmark);
        }
      } catch (HQueueException error) {
        if (error.getCode() != Code.OFFLINE) {
          throw error;
        }
        offline = error;
      }
    }
    if (offline != null) {
      throw offline;
    }
  }

  /**
   * Shows that a pull subscriber has a consumer for this partition, without moving it. Unless the partition's owner has had a heartbeat or an
   * advancing commit within a minute, {@code hqueue status} reports a backlog as waiting for one.
   */
  public void heartbeat(String subscriber, short partition) throws HQueueException {
    peek(Bookmark.origin(0, partition), "latest", subscriber);
  }

  private void commitPartition(Subscription subscription, Bookmark bookmark) throws HQueueException {
    Encoder.Fields arguments = out -> out.string(FieldIds.COMMIT_ARGS_QUEUE_NAME, queue.name)
        .string(FieldIds.COMMIT_ARGS_SUBSCRIBER, subscription.name)
        .i16(FieldIds.COMMIT_ARGS_PARTITION_ID, bookmark.getPartition())
        .id(FieldIds.COMMIT_ARGS_NEXT_ID, bookmark.getId());
    try {
      queue.brokers.callAny("commit", arguments, null);
    } catch (HQueueException error) {
      if (error.getCode() != Code.NOT_FOUND) {
        throw error;
      }
      create(subscription.fromEarliest());
      queue.brokers.callAny("commit", arguments, null);
    }
  }

  private List<Fetched> fetchGroup(List<Bookmark> group, long waitMs) throws HQueueException {
    FetchRound round = queue.brokers.askAny(connection -> new FetchRound(queue, scan).run(connection, group, waitMs));
    int partitions = round.partitions > 0 ? round.partitions : queue.getPartitionCount();
    // Asking after the fetches ensures that no message of a newer queue is taken for one of the bookmarks' queue.
    long createdMs = createdMs();
    List<Fetched> results = new ArrayList<>();
    for (Bookmark from : group.subList(0, round.replies.size() + round.errors.size())) {
      short partition = from.getPartition();
      Fetched fetched = round.replies.get(partition);
      HQueueException error = round.errors.get(partition);
      if (from.queueCreatedMs != createdMs) {
        fetched = Fetched.empty(Bookmark.origin(createdMs, partition), true);
      } else if (fetched == null) {
        postpone(partition, error, partition < Math.min(partitions, knownPartitions));
        fetched = Fetched.empty(from, false);
      } else {
        retryAtMs.remove(partition);
      }
      width.record(partition, error != null && error.getCode() == Code.BUSY, !fetched.getMessages().isEmpty() && fetched.getCaughtUpMs() < 0);
      emptyReplies = fetched.getMessages().isEmpty() ? emptyReplies + 1 : 0;
      fetched.partitionCount = partitions;
      results.add(fetched);
    }
    knownPartitions = partitions;
    return results;
  }

  /** A queue that was created again may lack a partition until it grows. */
  private void postpone(short partition, HQueueException error, boolean exists) throws HQueueException {
    if (exists && !error.isTransient()) {
      throw error;
    }
    if (retryAtMs.put(partition, Threads.nowMs() + RETRY_MS) == null) {
      LOG.warn("cannot fetch from partition {} of {}: {}", partition, queue.name, error.getMessage());
    }
  }

  private Fetched peek(Bookmark origin, String position, String subscriber) throws HQueueException {
    Encoder.Fields what = out -> out.string(FieldIds.FETCH_POSITION, position)
        .string(FieldIds.FETCH_SUBSCRIBER, subscriber)
        .i32(FieldIds.FETCH_MAX_MESSAGES, 1)
        .i64(FieldIds.FETCH_WAIT_MS, 0)
        .i64(FieldIds.FETCH_MARK, Bookmark.UNKNOWN)
        .i32(FieldIds.FETCH_MAX_BYTES, PEEK_BYTES);
    return queue.brokers.callAny("fetch",
        out -> out.string(FieldIds.FETCH_ARGS_QUEUE_NAME, queue.name)
            .i16(FieldIds.FETCH_ARGS_PARTITION_ID, origin.getPartition())
            .struct(FieldIds.FETCH_ARGS_WHAT, what),
        in -> Fetched.read(in, origin));
  }

  private void create(Subscription subscription) throws HQueueException {
    queue.brokers.askAny(connection -> {
      subscription.create(connection, queue.name);
      return null;
    });
  }

  private long createdMs() throws HQueueException {
    Long known = queue.brokers.askAny(connection -> Identity.of(connection, queue.name)).createdMs;
    // This call says why the queue is unknown.
    return known != null ? known : queue.brokers.callAny("describeQueue",
        out -> out.string(FieldIds.DESCRIBE_QUEUE_ARGS_QUEUE_NAME, queue.name),
        in -> in.only(FieldIds.QUEUE_DESCRIPTION_CREATED_MS, Decoder::i64));
  }
}
