package com.etao.hadoop.hbase.queue;

import java.util.ArrayList;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.Collectors;

/** Opens the streams of one consumer, and remembers which cluster and which queue of that name they belong to. Thread-safe. */
final class Registration {
  private static final Log LOG = new Log(HQueueSubscriber.class);
  /** It stands for the process id, which Java 8 can tell only after a lookup of the host's name. */
  private static final String PROCESS = Integer.toHexString(UUID.randomUUID().hashCode());
  /** The limit of a registration's {@code connections}. More slots need a field that brokers up to 0.1.4 ignore. */
  private static final int MAX_CONNECTIONS = 256;

  final String workerId = UUID.randomUUID().toString();
  private final HQueue queue;
  private final int slots;
  private final String consumerId = newConsumerId();
  private final Orphans orphans;
  private final Subscription subscription;
  private final AtomicBoolean hasMetOldBroker = new AtomicBoolean();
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

  /** Without a cluster id, a learned address can be verified for only one queue. */
  private Carrier open(String address) throws HQueueException {
    boolean isConfigured = queue.brokers.addresses.contains(address);
    Identity cluster = isConfigured ? Identity.UNKNOWN : expected;
    Dialer dialer = isConfigured ? queue.brokers.dialer : queue.brokers.dialer.expecting(queue.name, cluster);
    return queue.client.hasManySubscribers() && (isConfigured || cluster.clusterId != null)
        ? queue.client.carriers.shared(dialer, address, cluster.clusterId)
        : queue.client.carriers.dedicated(dialer, address);
  }

  private PushStream attachOn(Carrier carrier, String address) throws HQueueException {
    Identity identity = carrier.identify(queue.name);
    if (queue.brokers.addresses.contains(address)) {
      expected = identity;
    }
    // A broker that is too old for a cluster id also ignores the queue id and the options of a registration. One with channels is not.
    Subscription settings = identity.hasOtherQueueThan(attached) ? subscription.fromEarliest() : subscription;
    if (identity.clusterId == null && settings.hasOptions() && carrier instanceof DedicatedCarrier) {
      settings.create(carrier, queue.name);
    }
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
    if (subscription.tasks != null && subscription.mainWorkerId == null && !stream.knowsTasks && !hasMetOldBroker.getAndSet(true)) {
      warnOfIgnoredPolicies();
    }
    if (slots > MAX_CONNECTIONS && !stream.knowsSlots) {
      stream.warnings = new ArrayList<>(stream.warnings);
      stream.warnings.add("a broker up to version 0.1.4 fills only " + MAX_CONNECTIONS + " of the worker's " + slots + " slots");
    }
    return stream;
  }

  private void warnOfIgnoredPolicies() {
    String ignored = subscription.tasks.values().stream().flatMap(TaskPolicy::ignoredByOldBrokers).distinct().collect(Collectors.joining(", "));
    if (!ignored.isEmpty()) {
      LOG.warn("a broker before 0.1.4 ignores these policies of the tasks of {}: {}", queue.name, ignored);
    }
  }
}
