package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.io.Closeable;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Consumer;
import java.util.stream.Collectors;

/**
 * A client for all queues of a cluster, which share its connections, listener threads and error callback. Thread-safe.
 *
 * <pre>{@code
 * HQueueClient shared = HQueueClient.builder()
 *     .fromEnvironment()
 *     .listenerThreads(32)
 *     .onError(error -> System.err.println(error.getCode() + ": " + error.getMessage()))
 *     .buildClient();
 * Queue emails = shared.queue("emails");
 * emails.createIfMissing(4);
 * HQueueSubscriber mailer = emails.subscribe(new Subscription("mailer"), message -> shared.stop("one is enough"));
 * System.out.println(mailer.getState() + " with a lag of " + emails.getLag("mailer").getMessages());
 * emails.put(new Message("welcome", "customer-42"));
 * shared.run();
 * shared.close(Duration.ofSeconds(20));
 * }</pre>
 */
public final class HQueueClient implements Closeable {
  private static final Log LOG = new Log(HQueueClient.class);

  final Brokers brokers;
  final Uplinks uplinks;
  final Carriers carriers = new Carriers();
  final int retryForMs;
  final long bufferBytes;
  final ListenerPool listeners;
  final Set<Producer> producers = ConcurrentHashMap.newKeySet();
  /** The subscriber of each listener that is waiting for a drain. */
  private final List<HQueueSubscriber> waitingListeners = new CopyOnWriteArrayList<>();
  /** Null without a callback. */
  private final Mailbox<HQueueException> errors;
  /** The running subscribers. Its monitor also guards the fields below. */
  private final Set<HQueueSubscriber> subscribers = new HashSet<>();
  private HQueueException crash;
  private boolean isStopPending;

  HQueueClient(HQueueBuilder builder, Brokers brokers) {
    this.brokers = brokers;
    uplinks = new Uplinks(brokers);
    retryForMs = builder.retryForMs;
    bufferBytes = builder.bufferBytes;
    listeners = new ListenerPool(builder.listenerThreads);
    Consumer<? super HQueueException> callback = builder.onError;
    errors = callback == null ? null : new Mailbox<>("errors", error -> {
      try {
        callback.accept(error);
      } catch (Throwable failure) {
        LOG.warn("the error callback failed", failure);
      }
    });
  }

  /** Returns a builder, to be finished with {@link HQueueBuilder#buildClient}. */
  public static HQueueBuilder builder() {
    return new HQueueBuilder(null);
  }

  /** Returns a handle for a queue, without calling a broker. It need not be closed. */
  public Queue queue(String name) {
    return new HQueue(this, Objects.requireNonNull(name, "name"), false);
  }

  /** Like {@link #queue(String)}, with its own {@link HQueueBuilder#retryFor time for retries}. */
  public Queue queue(String name, Duration retryFor) {
    return new HQueue(this, Objects.requireNonNull(name, "name"), false, HQueueBuilder.retryMillis(retryFor));
  }

  /**
   * Blocks until all subscribers of this client have stopped. When the JVM shuts down meanwhile, for example on SIGTERM, all subscribers of
   * the process are drained together and then the producers are flushed. The JVM does not wait for the code after this call.
   *
   * @throws HQueueException if a subscriber has stopped because of an internal failure. The others are drained first.
   */
  public void run() throws HQueueException, InterruptedException {
    Exit.beginRun();
    try {
      HQueueException failure;
      synchronized (subscribers) {
        while (!subscribers.isEmpty() && crash == null && !isStopPending) {
          subscribers.wait();
        }
      }
      drain(null, "the client is stopping", Long.MAX_VALUE);
      if (Thread.interrupted()) {
        throw new InterruptedException();
      }
      synchronized (subscribers) {
        failure = crash;
        crash = null;
        isStopPending = false;
      }
      if (failure != null) {
        throw failure;
      }
    } finally {
      Exit.endRun();
    }
  }

  /**
   * Drains all subscribers together, as {@link HQueueSubscriber#stop} does for one. This ends the current {@link #run}, or else the next
   * one, so a stop during start-up is not lost. The client stays usable.
   */
  public void stop(String reason) {
    List<HQueueSubscriber> chosen = running(null);
    synchronized (subscribers) {
      isStopPending = true;
      subscribers.notifyAll();
    }
    drainTogether(chosen, reason, Long.MAX_VALUE);
  }

  /** Drains the subscribers, and then closes the producers and connections. Throws as {@link Producer#close()} does. */
  @Override
  public void close() throws HQueueException {
    closeWithin(null, Producer.DEFAULT_TIMEOUT);
  }

  /**
   * Like {@link #close()}, but after this time it interrupts the listeners, drops the unsent messages and fails with {@code TIMEOUT}. The
   * messages of those listeners are delivered again.
   */
  public void close(Duration timeout) throws HQueueException {
    closeWithin(null, Threads.millis(timeout));
  }

  /** Closes what one handle has created or, if {@code only} is null, the whole client. */
  void closeWithin(HQueue only, long timeoutMs) throws HQueueException {
    long deadlineMs = timeoutMs < 0 ? Long.MAX_VALUE : Threads.nowMs() + timeoutMs;
    // Listeners may still use the producers.
    boolean drained = drain(only, "closed", deadlineMs);
    HQueueException failure = null;
    for (Producer producer : producers) {
      try {
        if (only == null || producer.queue == only) {
          producer.closeWithin(timeoutMs < 0 ? timeoutMs : Math.max(0, deadlineMs - Threads.nowMs()));
        }
      } catch (HQueueException error) {
        failure = failure == null ? error : failure;
      }
    }
    if (only == null) {
      brokers.close();
      uplinks.close();
      // A subscriber may have started while the producers were closing.
      running(null).forEach(subscriber -> subscriber.beginStop("closed"));
      listeners.close();
      carriers.threads.close();
    }
    if (failure != null) {
      throw failure;
    }
    if (!drained && timeoutMs >= 0) {
      throw new HQueueException(Code.TIMEOUT, "close timed out before the subscribers had drained");
    }
  }

  /** Also drains the subscribers that start in the meantime. Returns false if one did not drain in time. */
  private boolean drain(HQueue only, String reason, long deadlineMs) {
    Set<HQueueSubscriber> done = new HashSet<>();
    boolean drained = true;
    for (List<HQueueSubscriber> chosen = running(only); done.addAll(chosen); chosen = running(only)) {
      drained &= drainTogether(chosen, reason, deadlineMs);
    }
    return drained;
  }

  private List<HQueueSubscriber> running(HQueue only) {
    synchronized (subscribers) {
      return subscribers.stream().filter(subscriber -> only == null || subscriber.queue == only).collect(Collectors.toList());
    }
  }

  private boolean drainTogether(List<HQueueSubscriber> chosen, String reason, long deadlineMs) {
    chosen.forEach(subscriber -> subscriber.beginStop(reason));
    Optional<HQueueSubscriber> caller = running(null).stream().filter(HQueueSubscriber::isInListener).findAny();
    caller.ifPresent(waitingListeners::add);
    boolean drained = true;
    for (HQueueSubscriber subscriber : chosen) {
      // A listener cannot wait for another listener that may be waiting for it.
      if (!caller.isPresent() || !waitingListeners.contains(subscriber)) {
        drained &= subscriber.finishStop(deadlineMs);
      }
    }
    caller.ifPresent(waitingListeners::remove);
    return drained;
  }

  boolean hasManySubscribers() {
    synchronized (subscribers) {
      return subscribers.size() > 1;
    }
  }

  void started(HQueueSubscriber subscriber) {
    synchronized (subscribers) {
      subscribers.add(subscriber);
    }
  }

  /** {@code failure} is null after an ordinary stop. */
  void stopped(HQueueSubscriber subscriber, HQueueException failure) {
    synchronized (subscribers) {
      subscribers.remove(subscriber);
      crash = crash == null ? failure : crash;
      subscribers.notifyAll();
    }
  }

  /** Passes an error that has been logged to the callback, unless that is far behind. */
  void report(HQueueException error) {
    if (errors != null) {
      errors.offer(error);
    }
  }
}
