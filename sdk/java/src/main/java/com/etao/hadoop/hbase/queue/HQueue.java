package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentHashMap;

/** The client of one queue. It connects when it is first used, and again whenever it has to. */
public final class HQueue implements Queue {
  final String name;
  final Brokers brokers;
  final int retryForMs;
  final long bufferBytes;
  final Set<HQueueSubscriber> subscribers = ConcurrentHashMap.newKeySet();
  final Set<Producer> producers = ConcurrentHashMap.newKeySet();

  /** Takes its settings from {@link HQueueBuilder#fromEnvironment the environment}. */
  public HQueue(String queueName) throws HQueueException {
    this(builder(queueName).fromEnvironment());
  }

  HQueue(HQueueBuilder builder) throws HQueueException {
    name = builder.queueName;
    brokers = builder.brokers();
    retryForMs = builder.retryForMs;
    bufferBytes = builder.bufferBytes;
  }

  public static HQueueBuilder builder(String queueName) {
    return new HQueueBuilder(queueName);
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
    return options.put(brokers, name, messages);
  }

  @Override
  public Producer createProducer() throws HQueueException {
    Producer producer = new Producer(this);
    producers.add(producer);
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
  public void close() throws HQueueException {
    // Listeners may still use the producers.
    subscribers.forEach(HQueueSubscriber::close);
    HQueueException failure = null;
    for (Producer producer : producers) {
      try {
        producer.close();
      } catch (HQueueException error) {
        failure = failure == null ? error : failure;
      }
    }
    brokers.close();
    if (failure != null) {
      throw failure;
    }
  }
}
