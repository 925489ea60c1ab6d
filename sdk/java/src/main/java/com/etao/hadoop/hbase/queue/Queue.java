package com.etao.hadoop.hbase.queue;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.Closeable;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Map;

/**
 * One queue of a broker or cluster. Thread-safe: share one instance. Get it from {@link HQueue}. Applications should not implement this
 * interface, which may gain methods.
 */
public interface Queue extends Closeable {
  /** Stores a message in the partition of its key, or in a random one. It is durable when this returns. It is not retried. */
  default PutResult put(Message message) throws HQueueException {
    return put(message, new PutOptions());
  }

  /** Stores messages together in one partition. They must all have the same key, or none. */
  default PutResult put(List<Message> messages) throws HQueueException {
    return put(messages, new PutOptions());
  }

  /** Like {@link #put(Message)}, into this partition. */
  default PutResult put(short partition, Message message) throws HQueueException {
    return put(message, new PutOptions().setPartition(partition));
  }

  /** Stores messages together in this partition. Their keys may differ. */
  default PutResult put(short partition, List<Message> messages) throws HQueueException {
    return put(messages, new PutOptions().setPartition(partition));
  }

  /** Like {@link #put(Message)}, with a partition, an idempotency key, a delay, a name or a schedule. */
  default PutResult put(Message message, PutOptions options) throws HQueueException {
    return put(Collections.singletonList(message), options);
  }

  /** Like {@link #put(List)}, with options. The keys may differ if the options name a partition. */
  PutResult put(List<Message> messages, PutOptions options) throws HQueueException;

  /**
   * Cancels a delayed put by its {@link PutResult#getHandle handle}, and returns whether it was pending. Cancel a schedule by its name,
   * because its handle changes with each occurrence.
   */
  default boolean cancel(String handle) throws HQueueException {
    throw new UnsupportedOperationException("cancel");
  }

  /** Cancels the put or schedule that has this name and no key, and returns whether one was pending. */
  default boolean cancelNamed(String name) throws HQueueException {
    return cancelNamed(name, new byte[0]);
  }

  /** Cancels the put or schedule that has this name and key, and returns whether one was pending. A null or empty key is no key. */
  default boolean cancelNamed(String name, String key) throws HQueueException {
    return cancelNamed(name, key == null ? null : key.getBytes(UTF_8));
  }

  /** Like {@link #cancelNamed(String, String)}, with a binary key. */
  default boolean cancelNamed(String name, byte[] key) throws HQueueException {
    throw new UnsupportedOperationException("cancelNamed");
  }

  /** Asks what has happened to a message, for each subscriber by name. It needs the monitor grant. */
  default Map<String, MessageStanding> explain(short partition, MessageID id) throws HQueueException {
    throw new UnsupportedOperationException("explain");
  }

  /** Asks what has happened to a delayed put, by its {@link PutResult#getHandle handle}. It needs the monitor grant. */
  default Explanation explain(String handle) throws HQueueException {
    throw new UnsupportedOperationException("explain");
  }

  /** Asks what has happened to the first message of a put, whether it was delayed or not. It needs the monitor grant. */
  default Explanation explain(PutResult put) throws HQueueException {
    throw new UnsupportedOperationException("explain");
  }

  /**
   * Asks what has become of a message, by its {@link PutResult#jobId job id}, and retries during an outage. The produce grant is enough.
   * It fails with {@code INVALID} if the id is malformed.
   *
   * @param subscriber null selects the one that is furthest from finishing the message
   */
  default JobStatus getJobStatus(String jobId, String subscriber) throws HQueueException {
    throw new UnsupportedOperationException("getJobStatus");
  }

  /**
   * Returns a page of the queue's schedules, by their next time. One that comes due between two calls can be on both pages.
   *
   * @param after the last schedule of the previous page, or null for the first page
   * @param limit 1 to 10,000. A shorter page is the last.
   */
  default List<Schedule> listSchedules(Schedule after, int limit) throws HQueueException {
    throw new UnsupportedOperationException("listSchedules");
  }

  /** Creates a producer, which batches and retries puts. */
  Producer createProducer() throws HQueueException;

  /** Creates a subscriber that passes each message to the listeners, in list order. If one fails, all get the message again. */
  HQueueSubscriber createSubscriber(Subscription subscription, List<MessageListener> listeners) throws HQueueException;

  /** Creates and starts a subscriber. */
  default HQueueSubscriber subscribe(Subscription subscription, MessageListener listener) throws HQueueException {
    HQueueSubscriber subscriber = createSubscriber(subscription, Collections.singletonList(listener));
    subscriber.start();
    return subscriber;
  }

  /** Creates and starts a subscriber that gets several messages at a time. */
  HQueueSubscriber subscribeBatches(Subscription subscription, BatchListener listener) throws HQueueException;

  /** Creates a consumer that fetches messages itself. */
  PullConsumer createPullConsumer(Subscription subscription) throws HQueueException;

  /** Creates a reader for an application that stores its own positions. It applies the filters of the scan, which must have no range. */
  default Fetcher createFetcher(Scan scan) {
    throw new UnsupportedOperationException("createFetcher");
  }

  /** Reads the stored messages of all partitions, one partition after the other. */
  QueueScanner getQueueScanner(Scan scan) throws HQueueException;

  /** Reads the stored messages of one partition. */
  PartitionScanner getPartitionScanner(short partition, Scan scan) throws HQueueException;

  /** Reads these partitions one after the other, each with its own scan. */
  CombinedPartitionScanner getCombinedPartitionScanner(Map<Short, Scan> scans) throws HQueueException;

  /** Asks the broker how many partitions the queue has. */
  int getPartitionCount() throws HQueueException;

  /**
   * Creates the queue unless it exists, and returns whether it was missing. It needs the admin grant only then. A new queue keeps a message for
   * 7 days, and until every subscriber has finished it.
   */
  default boolean createIfMissing(int partitions) throws HQueueException {
    throw new UnsupportedOperationException("createIfMissing");
  }

  /**
   * Like {@link #createIfMissing(int)}, with a TTL. That also applies to an existing queue, unless it is shorter or an operator has set one.
   *
   * @param ttl how long a message is kept, at least one second
   */
  default boolean createIfMissing(int partitions, Duration ttl) throws HQueueException {
    throw new UnsupportedOperationException("createIfMissing");
  }

  /** Asks the broker what a subscriber has not consumed yet. Fails with {@code NOT_FOUND} if there is no such subscriber. */
  default Lag getLag(String subscriber) throws HQueueException {
    throw new UnsupportedOperationException("getLag");
  }

  /**
   * Drains the subscribers and closes the producers that this object has created. It also closes the connections, unless they belong to an
   * {@link HQueueClient}. Throws as {@link Producer#close()} does.
   */
  @Override
  void close() throws HQueueException;

  /** Like {@link #close()}, with a timeout as in {@link HQueueClient#close(Duration)}. */
  default void close(Duration timeout) throws HQueueException {
    close();
  }
}
