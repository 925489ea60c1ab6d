package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;

/**
 * Fetches a subscriber's messages at the application's pace, starting at the last commit. For one thread at a time. Two pull consumers
 * with the same name both get every message, unless their partitions differ.
 *
 * <p>It buffers up to about 16 MiB of messages, or more if a single one exceeds 8 MiB. Damaged messages are skipped, logged and {@link #getDamaged
 * counted}.
 *
 * <pre>{@code
 * try (PullConsumer report = orders.createPullConsumer(new Subscription("report").setStart("earliest"))) {
 *   for (Message message; (message = report.next(Duration.ofSeconds(1))) != null; ) {
 *     System.out.println("reporting " + message.getText());
 *   }
 *   report.commit();
 * }
 * }</pre>
 */
public final class PullConsumer implements AutoCloseable {
  private static final Log LOG = new Log(PullConsumer.class);
  /** A broker runs up to 64 calls of one connection at a time. */
  private static final int GROUP_PARTITIONS = 48;
  private static final int GROUP_MESSAGES = 1000;
  /** No further reply is read beyond this size. One reply has up to 8 MiB, or one larger message. */
  private static final long GROUP_BYTES = 8 << 20;
  /** The longest wait of one fetch, if one group covers all partitions and if not. */
  private static final long LONG_WAIT_MS = 1000;
  private static final long SHORT_WAIT_MS = 100;

  private final HQueue queue;
  private final String name;
  private final Subscription subscription;
  private final List<PullCursor> cursors = new ArrayList<>();
  private final Deque<PullCursor> filled = new ArrayDeque<>();
  private Identity identity;
  /** The cursor at which the next group starts, and how many it has. Groups shrink while messages are large. */
  private int nextCursor;
  private int groupSize = GROUP_PARTITIONS;
  private long damaged;
  private boolean closed;

  PullConsumer(HQueue queue, Subscription subscription) throws HQueueException {
    this.queue = queue;
    name = subscription.name;
    this.subscription = subscription.copy();
    queue.brokers.askAny(connection -> open(connection, this.subscription));
  }

  /** Creates the subscriber if it is missing, and starts at its checkpoints. */
  private boolean open(Connection connection, Subscription settings) throws HQueueException {
    settings.create(connection, queue.name);
    int partitions = Brokers.owners(connection, queue.name).size();
    identity = Identity.of(connection, queue.name);
    cursors.clear();
    filled.clear();
    settings.partitions.forEach(partition -> cursors.add(new PullCursor(partition)));
    addPartitions(partitions);
    return true;
  }

  /** Starts over, and returns true, if the error is about a subscriber or partition that is gone because the queue was created again. */
  private boolean followRecreation(HQueueException error) throws HQueueException {
    boolean isNew = (error.getCode() == Code.NOT_FOUND || error.getCode() == Code.INVALID) && queue.brokers.askAny(
        connection -> Identity.of(connection, queue.name).hasOtherQueueThan(identity) && open(connection, subscription.fromEarliest()));
    if (isNew) {
      LOG.warn("queue {} was created again, and subscriber {} continues in the new queue", queue.name, name);
    }
    return isNew;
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
   * @return false if a seek has moved the subscriber back or the queue was created again; reading then continues from there
   */
  public boolean commit() throws HQueueException {
    checkOpen();
    boolean all = true;
    HQueueException failure = null;
    for (PullCursor cursor : cursors) {
      try {
        all &= cursor.commit(queue, name);
      } catch (HQueueException error) {
        if (followRecreation(error)) {
          return false;
        }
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
    while (subscription.partitions.isEmpty() && cursors.size() < count) {
      cursors.add(new PullCursor((short) cursors.size()));
    }
  }

  /** Asks each group of partitions in turn until one has messages. Only the last group waits. */
  private void fetchUntilFilled(long deadlineMs) throws HQueueException {
    for (int asked = 0; asked < cursors.size() && filled.isEmpty();) {
      if (Thread.interrupted()) {
        throw HQueueException.interrupted(new InterruptedException());
      }
      int size = Math.min(groupSize, cursors.size() - asked);
      List<PullCursor> group = new ArrayList<>();
      while (group.size() < size) {
        nextCursor %= cursors.size();
        group.add(cursors.get(nextCursor++));
      }
      asked += size;
      long nowMs = Threads.nowMs();
      group.removeIf(cursor -> cursor.restUntilMs > nowMs);
      long waitMs = asked < cursors.size() ? 0 : Math.max(0, Math.min(deadlineMs - nowMs, size == cursors.size() ? LONG_WAIT_MS : SHORT_WAIT_MS));
      if (group.isEmpty()) {
        Threads.sleep(Math.min(waitMs, SHORT_WAIT_MS));
      } else if (!fetch(group, waitMs)) {
        asked = 0;
      }
    }
  }

  /**
   * Waits at all partitions of a group at once. A reply ends the waits of the calls before it, so the first reply is followed by a call
   * that does not wait, which ends the rest. Returns false if all partitions must be asked again.
   */
  private boolean fetch(List<PullCursor> group, long waitMs) throws HQueueException {
    Connection connection = queue.brokers.take();
    try {
      connection.setTimeout(queue.brokers.dialer.timeoutMs + waitMs);
      for (PullCursor cursor : group) {
        connection.send(subscription.filter.method("fetch"), cursor.fetch(queue.name, subscription, GROUP_MESSAGES / group.size(), waitMs));
      }
      long bytes = 0;
      for (PullCursor cursor : group) {
        if (bytes >= GROUP_BYTES) {
          // Unread replies would hold the broker's memory, so they are discarded and their partitions come first next time.
          connection.close();
          nextCursor = cursors.indexOf(cursor);
          groupSize = filled.size();
          return true;
        }
        receive(connection, cursor);
        bytes += cursor.buffered.stream().mapToLong(Message::size).sum();
        if (cursor == group.get(0)) {
          connection.send("getQueueLocations", out -> out.string(FieldIds.GET_QUEUE_LOCATIONS_ARGS_QUEUE_NAME, queue.name));
        }
      }
      addPartitions(connection.receive("getQueueLocations", in -> in.list(Decoder::string)).size());
      connection.setTimeout(queue.brokers.dialer.timeoutMs);
      queue.brokers.release(connection);
      groupSize = bytes <= GROUP_BYTES / 2 ? Math.min(2 * groupSize, GROUP_PARTITIONS) : groupSize;
      return true;
    } catch (HQueueException error) {
      connection.close();
      queue.brokers.failed(connection.address, error);
      if ((error.getCode() == Code.UNAUTHENTICATED && connection.isReused) || followRecreation(error)) {
        return false;
      }
      throw error;
    }
  }

  private void receive(Connection connection, PullCursor cursor) throws HQueueException {
    try {
      long skipped = connection.receive(subscription.filter.method("fetch"), cursor::readFetched);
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
