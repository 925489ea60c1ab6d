package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Fetches a subscriber's messages at the application's pace, starting at the last commit. For one thread at a time. Two pull consumers
 * with the same name both get every message, unless their partitions differ.
 */
public final class PullConsumer implements AutoCloseable {
  private static final Logger LOG = LoggerFactory.getLogger(PullConsumer.class);
  /** A broker runs up to 64 calls of one connection at a time. */
  private static final int GROUP_PARTITIONS = 48;
  private static final int GROUP_MESSAGES = 1000;
  /** The longest wait of one fetch, if one group covers all partitions and if not. */
  private static final long LONG_WAIT_MS = 1000;
  private static final long SHORT_WAIT_MS = 100;

  private final HQueue queue;
  private final String name;
  private final List<byte[]> topics;
  private final boolean readsAll;
  private final List<PullCursor> cursors = new ArrayList<>();
  private final Deque<PullCursor> filled = new ArrayDeque<>();
  private int nextGroup;
  private long damaged;
  private boolean closed;

  PullConsumer(HQueue queue, Subscription subscription) throws HQueueException {
    this.queue = queue;
    name = subscription.name;
    topics = subscription.topics;
    readsAll = subscription.partitions.isEmpty();
    subscription.create(queue);
    subscription.partitions.forEach(partition -> cursors.add(new PullCursor(partition)));
    addPartitions(queue.getPartitionCount());
  }

  /**
   * Returns the next message, or null if none arrives within {@code wait}. Offline partitions are logged and tried again later.
   *
   * @throws HQueueException if the request is rejected, or no broker has answered by the end of the wait
   */
  public Message next(Duration wait) throws HQueueException {
    checkOpen();
    long deadlineMs = Threads.nowMs() + Threads.millis(wait);
    for (int failures = 0; filled.isEmpty();) {
      try {
        fetchUntilFilled(deadlineMs);
        if (Threads.nowMs() >= deadlineMs) {
          break;
        }
      } catch (HQueueException error) {
        long leftMs = deadlineMs - Threads.nowMs();
        // Giving up on a frozen broker can take the whole wait, so each of the others still gets a turn.
        boolean hasAnother = error.needsAnotherBroker() && error.getCode() != Code.UNREACHABLE && failures + 1 < queue.brokers.addresses.size();
        if (filled.isEmpty() && (!error.isTransient() || (leftMs <= 0 && !hasAnother))) {
          throw error;
        }
        Threads.sleep(filled.isEmpty() ? Math.max(0, Math.min(leftMs, Threads.backoffMs(failures++))) : 0);
      }
    }
    PullCursor cursor = filled.peek();
    Message message = cursor == null ? null : cursor.take();
    if (cursor != null && cursor.buffered.isEmpty()) {
      filled.remove();
    }
    return message;
  }

  /**
   * Durably acknowledges the messages that {@link #next} has returned. Closing does not commit.
   *
   * @return false if a seek has moved the subscriber back; reading then continues from there
   */
  public boolean commit() throws HQueueException {
    checkOpen();
    boolean all = true;
    HQueueException failure = null;
    for (PullCursor cursor : cursors) {
      try {
        all &= cursor.commit(queue, name);
      } catch (HQueueException error) {
        failure = error;
        if (error.getCode() != Code.OFFLINE) {
          break;
        }
      }
    }
    filled.removeIf(cursor -> cursor.buffered.isEmpty());
    if (failure != null) {
      throw failure;
    }
    return all;
  }

  /** How many messages were skipped so far because they are damaged on the broker's disk. */
  public long getDamaged() {
    return damaged;
  }

  @Override
  public void close() {
    closed = true;
  }

  private void checkOpen() throws HQueueException {
    if (closed) {
      throw new HQueueException(Code.CLOSED, "the pull consumer has been closed");
    }
  }

  private void addPartitions(int count) {
    while (readsAll && cursors.size() < count) {
      cursors.add(new PullCursor((short) cursors.size()));
    }
  }

  /** Asks each group of partitions in turn until one has messages. Only the last group waits. */
  private void fetchUntilFilled(long deadlineMs) throws HQueueException {
    int groups = (cursors.size() + GROUP_PARTITIONS - 1) / GROUP_PARTITIONS;
    for (int asked = 1; asked <= groups && filled.isEmpty(); asked++) {
      if (Thread.interrupted()) {
        throw HQueueException.interrupted(new InterruptedException());
      }
      nextGroup = (nextGroup + 1) % groups;
      int from = nextGroup * GROUP_PARTITIONS;
      List<PullCursor> group = new ArrayList<>(cursors.subList(from, Math.min(from + GROUP_PARTITIONS, cursors.size())));
      long nowMs = Threads.nowMs();
      group.removeIf(cursor -> cursor.restUntilMs > nowMs);
      long waitMs = asked < groups ? 0 : Math.max(0, Math.min(deadlineMs - nowMs, groups == 1 ? LONG_WAIT_MS : SHORT_WAIT_MS));
      if (group.isEmpty()) {
        Threads.sleep(Math.min(waitMs, SHORT_WAIT_MS));
      } else {
        fetch(group, waitMs);
      }
    }
  }

  /**
   * Waits at all partitions of a group at once. A reply ends the waits of the calls before it, so the first reply is followed by a call
   * that does not wait, which ends the rest.
   */
  private void fetch(List<PullCursor> group, long waitMs) throws HQueueException {
    Connection connection = queue.brokers.take();
    try {
      connection.setTimeout(queue.brokers.dialer.timeoutMs + waitMs);
      for (PullCursor cursor : group) {
        connection.send("fetch", cursor.fetch(queue.name, name, topics, GROUP_MESSAGES / group.size(), waitMs));
      }
      for (PullCursor cursor : group) {
        receive(connection, cursor);
        if (cursor == group.get(0)) {
          connection.send("getQueueLocations", out -> out.string(1, queue.name));
        }
      }
      addPartitions(connection.receive("getQueueLocations", in -> in.list(Decoder::string)).size());
      connection.setTimeout(queue.brokers.dialer.timeoutMs);
      queue.brokers.release(connection);
    } catch (HQueueException error) {
      connection.close();
      queue.brokers.failed(connection.address, error);
      throw error;
    }
  }

  private void receive(Connection connection, PullCursor cursor) throws HQueueException {
    try {
      long skipped = connection.receive("fetch", cursor::readFetched);
      if (skipped > 0) {
        damaged += skipped;
        LOG.warn("skipped {} damaged messages in partition {} of {}", skipped, cursor.partition, queue.name);
      }
      if (!cursor.buffered.isEmpty()) {
        filled.add(cursor);
      }
    } catch (HQueueException error) {
      if (!error.isTransient() || error.needsAnotherBroker()) {
        throw error;
      }
      LOG.warn("cannot fetch from partition {} of {}: {}", cursor.partition, queue.name, error.getMessage());
      cursor.restUntilMs = Threads.nowMs() + LONG_WAIT_MS;
    }
  }
}
