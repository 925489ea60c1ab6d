package com.etao.hadoop.hbase.queue;

import java.util.UUID;

/** Opens the streams of one consumer, and remembers which cluster and which queue of that name they belong to. Thread-safe. */
final class Registration {
  /** It stands for the process id, which Java 8 can tell only after a lookup of the host's name. */
  private static final String PROCESS = Integer.toHexString(UUID.randomUUID().hashCode());
  /** The limit of a registration's {@code connections}. A higher number goes into its {@code slots}. */
  private static final int MAX_CONNECTIONS = 256;

  final String workerId = UUID.randomUUID().toString();
  private final HQueue queue;
  private final int slots;
  private final String consumerId = newConsumerId();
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
    slots = Math.min(subscription.concurrency, maxConcurrency);
  }

  /** Starts with the host's name, if that is known without a lookup, which may block. */
  private static String newConsumerId() {
    String host = System.getenv().getOrDefault("HOSTNAME", "");
    String suffix = Long.toHexString(UUID.randomUUID().getLeastSignificantBits());
    return (host.matches("\\w[\\w.-]{0,99}") ? host : "java") + "-" + PROCESS + "-" + suffix;
  }

  /** Accepts the learned addresses of a cluster that another slot group has verified. */
  void expect(Identity cluster) {
    expected = cluster;
  }

  /** Creating a subscriber of many partitions is slow, so an attempt that is the last chance gets the time of an ordinary call. */
  PushStream attach(String address, boolean isLastChance) throws HQueueException {
    for (boolean isFirst = true;; isFirst = false) {
      Carrier carrier = open(address);
      try {
        carrier.setTimeout(Math.max(Carrier.ATTACH_TIMEOUT_MS, isLastChance ? queue.brokers.dialer.timeoutMs : 0));
        return attachOn(carrier, address);
      } catch (HQueueException | RuntimeException | Error error) {
        if (!carrier.giveUp(HQueueException.of(error)) || !isFirst) {
          throw error;
        }
      }
    }
  }

  private Carrier open(String address) throws HQueueException {
    boolean isConfigured = queue.brokers.addresses.contains(address);
    Identity cluster = isConfigured ? Identity.UNKNOWN : expected;
    Dialer dialer = isConfigured ? queue.brokers.dialer : queue.brokers.dialer.expecting(queue.name, cluster);
    return queue.client.hasManySubscribers()
        ? queue.client.carriers.shared(dialer, address, cluster.clusterId)
        : queue.client.carriers.dedicated(dialer, address);
  }

  private PushStream attachOn(Carrier carrier, String address) throws HQueueException {
    Identity identity = carrier.identify(queue.name);
    if (queue.brokers.addresses.contains(address)) {
      expected = identity;
    }
    Subscription settings = identity.hasOtherQueueThan(attached) ? subscription.fromEarliest() : subscription;
    Encoder.Fields consumer = out -> {
      settings.writeRegistration(out, Math.min(slots, MAX_CONNECTIONS), queueId);
      out.string(FieldIds.REGISTRATION_WORKER_ID, workerId);
      if (slots > MAX_CONNECTIONS) {
        out.i32(FieldIds.REGISTRATION_SLOTS, slots);
      }
    };
    Orphans.Registered jobs = orphans.register(consumer);
    Encoder.Fields registration = out -> {
      consumer.write(out);
      jobs.write(out);
    };
    PushStream stream = new PushStream(carrier, address, identity, jobs);
    carrier.call(settings.filter.method("attach"),
        out -> out.string(FieldIds.ATTACH_ARGS_QUEUE_NAME, queue.name)
            .struct(FieldIds.ATTACH_ARGS_REGISTRATION, registration)
            .string(FieldIds.ATTACH_ARGS_CONSUMER_ID, consumerId),
        stream::readAttached);
    queueId = stream.queueId;
    attached = identity;
    return stream;
  }
}
