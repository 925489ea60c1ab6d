package com.etao.hadoop.hbase.queue;

import java.util.Map;
import java.util.UUID;

/** Opens the streams of one consumer, and remembers which cluster and which queue of that name they belong to. Thread-safe. */
final class Registration {
  private static final int TIMEOUT_MS = 5000;

  private final HQueue queue;
  private final int maxConcurrency;
  private final String consumerId = newConsumerId();
  private final String workerId = UUID.randomUUID().toString();
  private final Orphans orphans;
  private final Subscription subscription;
  /** Of the configured broker that answered last, and of the last stream. */
  private volatile Identity expected = Identity.UNKNOWN;
  private volatile Identity attached = Identity.UNKNOWN;
  private volatile String queueId;

  Registration(HQueue queue, Subscription subscription, int maxConcurrency, Orphans orphans) {
    this.orphans = orphans;
    this.queue = queue;
    this.subscription = subscription;
    this.maxConcurrency = maxConcurrency;
  }

  /** Starts with the host's name, if that is known without a lookup, which may block. */
  private static String newConsumerId() {
    String host = System.getenv().getOrDefault("HOSTNAME", "");
    return (host.matches("\\w[\\w.-]{0,99}") ? host : "java") + "-" + Long.toHexString(UUID.randomUUID().getLeastSignificantBits());
  }

  /** Creating a subscriber of many partitions is slow, so an attempt that is the last chance gets the time of an ordinary call. */
  PushStream attach(String address, boolean isLastChance) throws HQueueException {
    boolean isConfigured = queue.brokers.addresses.contains(address);
    Dialer dialer = queue.brokers.dialer;
    Connection connection = (isConfigured ? dialer : dialer.expecting(queue.name, expected)).dial(address);
    try {
      connection.setTimeout(isLastChance ? Math.max(TIMEOUT_MS, dialer.timeoutMs) : TIMEOUT_MS);
      Identity identity = isConfigured ? Identity.of(connection, queue.name) : connection.verified;
      if (isConfigured) {
        expected = identity;
      }
      // A broker that is too old for a cluster id also ignores the queue id and the options of a registration.
      Subscription settings = identity.hasOtherQueueThan(attached) ? subscription.fromEarliest() : subscription;
      if (identity.clusterId == null && settings.hasOptions()) {
        settings.create(connection, queue.name);
      }
      Map<Long, Encoder.Fields> running = orphans.names();
      Encoder.Fields registration = out -> {
        settings.writeRegistration(out, maxConcurrency, queueId);
        out.string(14, workerId).structs(15, running.values(), fields -> fields);
      };
      PushStream stream = PushStream.attach(connection, identity, running.keySet(), settings.filter,
          out -> out.string(1, queue.name).struct(2, registration).string(3, consumerId));
      queueId = stream.queueId;
      attached = identity;
      return stream;
    } catch (HQueueException | RuntimeException | Error error) {
      connection.close();
      throw error;
    }
  }
}
