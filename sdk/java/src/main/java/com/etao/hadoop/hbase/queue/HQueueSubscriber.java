package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Receives pushes and runs the listeners. It attaches to the owner of each partition, so it needs no port, and it attaches again after
 * any failure. A started subscriber keeps the JVM running until it is stopped. Thread-safe.
 */
public final class HQueueSubscriber implements AutoCloseable {
  private static final Logger LOG = LoggerFactory.getLogger(HQueueSubscriber.class);

  /** The attempts to attach to one address. */
  private static final class Attempts {
    int failures;
    long nextMs = Threads.nowMs();
  }

  private final HQueue queue;
  private final Subscription subscription;
  private final String label;
  private final Encoder.Fields attach;
  private final ExecutorService threads = Executors.newCachedThreadPool(Threads.named("subscriber"));
  private final Dispatcher dispatcher;
  private final CountDownLatch stopped = new CountDownLatch(1);
  /** Guards the fields below. */
  private final Object lock = new Object();
  private final Set<PushStream> streams = new HashSet<>();
  private final Set<String> attaching = new HashSet<>();
  private final Map<String, Attempts> attempts = new HashMap<>();
  private Set<String> lastOwners = Collections.emptySet();
  private String lastTried;
  private boolean started;
  private boolean stopping;

  HQueueSubscriber(HQueue queue, Subscription settings, Handler handler) {
    this.queue = queue;
    subscription = settings.copy();
    label = "subscriber " + subscription.name + " of " + queue.name;
    String consumerId = newConsumerId();
    attach = out -> out.string(1, queue.name).struct(2, subscription::writeRegistration).string(3, consumerId);
    dispatcher = new Dispatcher(handler, subscription.executor == null ? threads : subscription.executor, subscription.concurrency);
  }

  /** Starts with the host's name, if that is known without a lookup, which may block. */
  private static String newConsumerId() {
    String host = System.getenv().getOrDefault("HOSTNAME", "");
    return (host.matches("\\w[\\w.-]{0,99}") ? host : "java") + "-" + Long.toHexString(UUID.randomUUID().getLeastSignificantBits());
  }

  /**
   * Attaches to a broker, and creates the subscriber there if its name is new.
   *
   * @throws HQueueException if no broker accepts it. It may then be started again.
   */
  public void start() throws HQueueException {
    synchronized (lock) {
      queue.brokers.checkOpen();
      if (started || stopping) {
        throw new IllegalStateException(label + " has been started or stopped before");
      }
      if (subscription.hasOptions()) {
        subscription.create(queue);
      }
      PushStream first = attachFirst();
      started = true;
      streams.add(first);
      lastOwners = new LinkedHashSet<>(first.owners);
      queue.subscribers.add(this);
      String address = lastTried;
      threads.execute(() -> serve(first, address));
      Thread supervisor = new Thread(this::supervise, "hqueue-subscriber-" + subscription.name);
      supervisor.setDaemon(false);
      supervisor.start();
    }
  }

  /**
   * Lets the running listeners finish, waits until the brokers have stored the checkpoints, and disconnects. It gives up after the
   * subscription's drain timeout. Called from a listener, it returns without waiting.
   *
   * @param reason for the log
   */
  public void stop(String reason) {
    beginStop(reason);
    try {
      if (!dispatcher.isInListener()) {
        stopped.await();
      }
    } catch (InterruptedException error) {
      Thread.currentThread().interrupt();
    }
  }

  private void beginStop(String reason) {
    synchronized (lock) {
      if (!stopping) {
        LOG.info("stopping {}: {}", label, reason);
        stopping = true;
        streams.forEach(PushStream::detach);
        dispatcher.drain();
        lock.notifyAll();
      }
      if (!started) {
        stopped.countDown();
      }
    }
  }

  /**
   * Blocks until the subscriber has stopped. When the JVM shuts down, for example on SIGTERM, the subscriber is drained and then all
   * producers are flushed. The JVM does not wait for the code after this call.
   */
  public void awaitStop() throws InterruptedException {
    Thread hook = new Thread(this::shutDown, "hqueue-shutdown");
    Runtime.getRuntime().addShutdownHook(hook);
    try {
      stopped.await();
    } finally {
      try {
        Runtime.getRuntime().removeShutdownHook(hook);
      } catch (IllegalStateException error) {
        LOG.debug("{} stopped during shutdown", label);
      }
    }
  }

  private void shutDown() {
    beginStop("the JVM is shutting down");
    try {
      while (!stopped.await(Threads.EXIT_CHECK_MS, TimeUnit.MILLISECONDS)) {
        dispatcher.finishExiting();
      }
      // The listeners may have passed acknowledged messages on to a producer of any queue.
      Producer.flushAll();
    } catch (InterruptedException error) {
      Thread.currentThread().interrupt();
    }
  }

  /** The same as {@link #stop}. */
  @Override
  public void close() {
    stop("closed");
  }

  private PushStream attachFirst() throws HQueueException {
    HQueueException failure = null;
    for (String address : queue.brokers.addresses) {
      try {
        lastTried = address;
        return PushStream.attach(queue.brokers.dialer, address, attach);
      } catch (HQueueException error) {
        failure = failure == null || failure.isTransient() ? error : failure;
      }
    }
    throw failure;
  }

  private void supervise() {
    try {
      synchronized (lock) {
        while (!stopping) {
          lock.wait(attachWhereDue());
        }
      }
      drain();
    } catch (InterruptedException error) {
      LOG.warn("{} was interrupted, and stops without draining", label);
    } finally {
      synchronized (lock) {
        stopping = true;
        streams.forEach(PushStream::close);
        threads.shutdownNow();
      }
      queue.subscribers.remove(this);
      stopped.countDown();
    }
  }

  private void drain() throws InterruptedException {
    long deadlineMs = Threads.nowMs() + subscription.drainTimeoutMs;
    if (!dispatcher.awaitIdle(deadlineMs)) {
      LOG.warn("{} has listeners that did not finish in time; their messages will be delivered again", label);
      dispatcher.abandon(push -> true);
    }
    synchronized (lock) {
      for (long leftMs; !streams.isEmpty() && (leftMs = deadlineMs - Threads.nowMs()) > 0;) {
        lock.wait(leftMs);
      }
    }
  }

  /** Starts the attempts that are due. Returns the time until the next one, or 0 if there is none. */
  private long attachWhereDue() {
    long waitMs = 0;
    for (String address : missing()) {
      long leftMs = attempts.computeIfAbsent(address, absent -> new Attempts()).nextMs - Threads.nowMs();
      if (leftMs > 0) {
        waitMs = waitMs == 0 ? leftMs : Math.min(waitMs, leftMs);
      } else {
        attaching.add(address);
        lastTried = address;
        threads.execute(() -> attachTo(address));
      }
    }
    return waitMs;
  }

  /** The owners that have no stream or, if there is no stream at all, the next broker in turn. */
  private List<String> missing() {
    if (streams.isEmpty()) {
      Set<String> known = new LinkedHashSet<>(queue.brokers.addresses);
      known.addAll(lastOwners);
      List<String> all = new ArrayList<>(known);
      return attaching.isEmpty() ? Collections.singletonList(all.get((all.indexOf(lastTried) + 1) % all.size())) : Collections.emptyList();
    }
    lastOwners = streams.stream().flatMap(stream -> stream.owners.stream()).collect(Collectors.toCollection(LinkedHashSet::new));
    attempts.keySet().retainAll(lastOwners);
    List<String> missing = new ArrayList<>(lastOwners);
    missing.removeIf(owner -> attaching.contains(owner) || streams.stream().anyMatch(stream -> stream.leadsTo(owner)));
    return missing;
  }

  private void attachTo(String address) {
    PushStream stream;
    try {
      stream = PushStream.attach(queue.brokers.dialer, address, attach);
    } catch (HQueueException error) {
      synchronized (lock) {
        attaching.remove(address);
        backOff(address, error);
      }
      return;
    }
    synchronized (lock) {
      attaching.remove(address);
      if (stopping) {
        stream.close();
        return;
      }
      attempts.remove(address);
      streams.add(stream);
      lock.notifyAll();
    }
    serve(stream, address);
  }

  private void serve(PushStream stream, String address) {
    LOG.info("{} is attached to {}", label, address);
    HQueueException end;
    try {
      threads.execute(stream::write);
      end = stream.read(dispatcher, this::wake);
    } catch (RuntimeException | Error error) {
      stream.close();
      end = new HQueueException(Code.FAILED, error.toString(), error);
    }
    synchronized (lock) {
      streams.remove(stream);
      lastTried = address;
      backOff(address, end);
    }
  }

  private void backOff(String address, HQueueException error) {
    Attempts failed = attempts.computeIfAbsent(address, absent -> new Attempts());
    // The first failures, and then about two a minute.
    if (!stopping && (failed.failures < 2 || failed.failures % 40 == 0)) {
      LOG.warn("{} is not attached to {}, and keeps trying: {}", label, address, error.getMessage());
    }
    failed.nextMs = Threads.nowMs() + Threads.backoffMs(failed.failures++);
    lock.notifyAll();
  }

  private void wake() {
    synchronized (lock) {
      lock.notifyAll();
    }
  }
}
