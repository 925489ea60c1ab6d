package com.etao.hadoop.hbase.queue;

import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** The uplinks and threads that the producers of a client share. Thread-safe. */
final class Uplinks implements AutoCloseable {
  final Workers threads = new Workers("producer");
  final Uplink configured;
  /** By address and cluster id. */
  private final Map<List<String>, Uplink> learned = new HashMap<>();
  private final Map<Uplink, Integer> users = new HashMap<>();
  private String firstQueue;
  private volatile boolean servesManyQueues;

  Uplinks(Brokers brokers) {
    configured = new Uplink(brokers, threads);
  }

  synchronized void noteProducer(String queue) {
    firstQueue = firstQueue == null ? queue : firstQueue;
    servesManyQueues |= !queue.equals(firstQueue);
  }

  boolean servesManyQueues() {
    return servesManyQueues;
  }

  /** Returns an uplink to a learned address, which must be released once. */
  synchronized Uplink acquire(String address, String queue, Identity expected) {
    List<String> key = Arrays.asList(address, expected.clusterId);
    Uplink link = learned.get(key);
    if (link == null) {
      link = new Uplink(configured.brokers.learned(address, queue, expected), threads);
      learned.put(key, link);
    }
    users.merge(link, 1, Integer::sum);
    return link;
  }

  /** Gives an uplink to no further producer. It verifies connections with its first user's queue, to which access may have been lost. */
  synchronized void withdraw(Uplink link) {
    learned.values().remove(link);
  }

  synchronized void release(Uplink link) {
    if (users.merge(link, -1, Integer::sum) == 0) {
      users.remove(link);
      withdraw(link);
      link.close();
    }
  }

  /** The producers release the learned uplinks. */
  @Override
  public void close() {
    configured.close();
    threads.close();
  }
}
