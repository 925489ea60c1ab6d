package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.TreeMap;

/** The client of one queue. It connects when it is first used, and again whenever it has to. */
public final class HQueue implements Queue {
  final String name;
  final Brokers brokers;
  final int retryForMs;
  /** How long a named put, a cancellation or a creation waits on a silent connection. Only tasks limit it, because they repeat these. */
  final int patienceMs;
  final long bufferBytes;
  final HQueueClient client;
  private final boolean ownsClient;

  /** Takes its settings from {@link HQueueBuilder#fromEnvironment the environment}. */
  public HQueue(String queueName) throws HQueueException {
    this(builder(queueName).fromEnvironment());
  }

  HQueue(HQueueBuilder builder) throws HQueueException {
    this(builder.buildClient(), builder.queueName, true);
  }

  HQueue(HQueueClient client, String name, boolean ownsClient) {
    this(client, name, ownsClient, client.retryForMs);
  }

  HQueue(HQueueClient client, String name, boolean ownsClient, int retryForMs) {
    this(client, name, ownsClient, retryForMs, Silence.UNLIMITED);
  }

  HQueue(HQueueClient client, String name, boolean ownsClient, int retryForMs, int patienceMs) {
    this.client = client;
    this.name = name;
    this.ownsClient = ownsClient;
    this.retryForMs = retryForMs;
    this.patienceMs = patienceMs;
    brokers = client.brokers;
    bufferBytes = client.bufferBytes;
  }

  /** Returns a builder, to be finished with {@link HQueueBuilder#build}. */
  public static HQueueBuilder builder(String queueName) {
    return new HQueueBuilder(Objects.requireNonNull(queueName, "queueName"));
  }

  /** The partition of a key: its 64-bit FNV-1a hash modulo the partition count. */
  public static short partitionOf(byte[] key, int partitions) {
    long hash = 0xcbf29ce484222325L;
    for (byte b : key) {
      hash = (hash ^ (b & 0xff)) * 0x100000001b3L;
    }
    return (short) Long.remainderUnsigned(hash, partitions);
  }

  @Override
  public PutResult put(List<Message> messages, PutOptions options) throws HQueueException {
    return options.put(this, messages);
  }

  @Override
  public boolean cancel(String handle) throws HQueueException {
    Objects.requireNonNull(handle, "handle");
    try {
      brokers.callAtMostOnce(retryForMs, patienceMs, "cancelDelayed",
          out -> out.string(FieldIds.CANCEL_DELAYED_ARGS_QUEUE_NAME, name)
              .string(FieldIds.CANCEL_DELAYED_ARGS_HANDLE, handle),
          null);
      return true;
    } catch (HQueueException error) {
      if (error.getCode() != Code.NOT_FOUND) {
        throw error;
      }
    }
    // A missing queue has the same code, and stays an error.
    brokers.owners(name);
    return false;
  }

  @Override
  public boolean cancelNamed(String putName, byte[] key) throws HQueueException {
    Objects.requireNonNull(putName, "name");
    return brokers.callAtMostOnce(retryForMs, patienceMs, "cancelNamed",
        out -> out.string(FieldIds.CANCEL_NAMED_ARGS_QUEUE_NAME, name)
            .string(FieldIds.CANCEL_NAMED_ARGS_NAME, putName)
            .binary(FieldIds.CANCEL_NAMED_ARGS_KEY, key == null ? new byte[0] : key),
        Decoder::bool);
  }

  @Override
  public Map<String, MessageStanding> explain(short partition, MessageID id) throws HQueueException {
    return Explanation.ofMessage(this, partition, Objects.requireNonNull(id, "id")).getSubscribers();
  }

  @Override
  public Explanation explain(String handle) throws HQueueException {
    return Explanation.ofHandle(this, Objects.requireNonNull(handle, "handle"));
  }

  @Override
  public Explanation explain(PutResult put) throws HQueueException {
    if (put.getHandle() != null) {
      return explain(put.getHandle());
    } else if (put.getId() == null) {
      throw new HQueueException(Code.INVALID, "the put had no messages");
    }
    return Explanation.ofMessage(this, put.getPartition(), put.getId());
  }

  @Override
  public JobStatus getJobStatus(String jobId, String subscriber) throws HQueueException {
    Objects.requireNonNull(jobId, "jobId");
    return brokers.read(retryForMs, patienceMs, "getJobStatus",
        out -> out.string(FieldIds.GET_JOB_STATUS_ARGS_QUEUE_NAME, name)
            .string(FieldIds.GET_JOB_STATUS_ARGS_JOB_ID, jobId)
            .string(FieldIds.GET_JOB_STATUS_ARGS_SUBSCRIBER, subscriber == null ? "" : subscriber),
        JobStatus::read);
  }

  @Override
  public List<Schedule> listSchedules(Schedule after, int limit) throws HQueueException {
    return Schedule.list(this, after, limit);
  }

  @Override
  public Producer createProducer() throws HQueueException {
    Producer producer = new Producer(this);
    client.producers.add(producer);
    return producer;
  }

  @Override
  public HQueueSubscriber createSubscriber(Subscription subscription, List<MessageListener> listeners) throws HQueueException {
    listeners.forEach(listener -> Objects.requireNonNull(listener, "listener"));
    if (listeners.isEmpty()) {
      throw new HQueueException(Code.INVALID, "a subscriber needs a listener");
    }
    return new HQueueSubscriber(this, subscription, Handler.ofListeners(new ArrayList<>(listeners)));
  }

  @Override
  public HQueueSubscriber subscribeBatches(Subscription subscription, BatchListener listener) throws HQueueException {
    HQueueSubscriber subscriber = new HQueueSubscriber(this, subscription, Handler.ofBatches(Objects.requireNonNull(listener)));
    subscriber.start();
    return subscriber;
  }

  @Override
  public PullConsumer createPullConsumer(Subscription subscription) throws HQueueException {
    return new PullConsumer(this, subscription);
  }

  @Override
  public Fetcher createFetcher(Scan scan) {
    return new Fetcher(this, scan);
  }

  @Override
  public QueueScanner getQueueScanner(Scan scan) throws HQueueException {
    Map<Short, Scan> scans = new TreeMap<>();
    for (int partition = getPartitionCount() - 1; partition >= 0; partition--) {
      scans.put((short) partition, scan);
    }
    return new QueueScanner(this, scans);
  }

  @Override
  public PartitionScanner getPartitionScanner(short partition, Scan scan) throws HQueueException {
    return new PartitionScanner(this, Collections.singletonMap(partition, scan));
  }

  @Override
  public CombinedPartitionScanner getCombinedPartitionScanner(Map<Short, Scan> scans) throws HQueueException {
    return new CombinedPartitionScanner(this, scans);
  }

  @Override
  public int getPartitionCount() throws HQueueException {
    return brokers.owners(name).size();
  }

  @Override
  public boolean createIfMissing(int partitions, Duration ttl) throws HQueueException {
    return createIfMissing(new QueueDeclaration(partitions, Objects.requireNonNull(ttl, "ttl"), null, null));
  }

  @Override
  public boolean createIfMissing(int partitions) throws HQueueException {
    return createIfMissing(new QueueDeclaration(partitions, null, null, null));
  }

  private boolean createIfMissing(QueueDeclaration declaration) throws HQueueException {
    // The reply to a declaration does not say whether it has created the queue.
    boolean isMissing = isMissing();
    if (isMissing || declaration.hasSettings()) {
      declaration.send(this, patienceMs);
    }
    return isMissing;
  }

  boolean isMissing() throws HQueueException {
    Encoder.Fields arguments = out -> out.string(FieldIds.DESCRIBE_QUEUE_ARGS_QUEUE_NAME, name);
    try {
      brokers.tryInTurn(true, patienceMs, connection -> connection.call("describeQueue", arguments, null), value -> null);
      return false;
    } catch (HQueueException error) {
      if (error.getCode() != Code.NOT_FOUND) {
        throw error;
      }
      return true;
    }
  }

  @Override
  public Lag getLag(String subscriber) throws HQueueException {
    return SubscriberStatus.fetch(this, subscriber).lag;
  }

  @Override
  public void close() throws HQueueException {
    client.closeWithin(ownsClient ? null : this, Producer.DEFAULT_TIMEOUT);
  }

  @Override
  public void close(Duration timeout) throws HQueueException {
    client.closeWithin(ownsClient ? null : this, Threads.millis(timeout));
  }
}
