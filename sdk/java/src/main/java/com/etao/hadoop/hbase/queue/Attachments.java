package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueSubscriber.State;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.Comparator;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Iterator;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Executor;
import java.util.function.Consumer;
import java.util.stream.Collectors;

/** Keeps a stream open to each owner of a subscriber's partitions. Thread-safe. */
final class Attachments {
  private static final Log LOG = new Log(HQueueSubscriber.class);
  /** The pause before another attempt at an address that led elsewhere. */
  private static final long FOREIGN_MS = 5000;
  /** How often a subscriber that is leaving checks whether it should attach again. This adds little to the pause between attempts. */
  private static final long LEAVING_CHECK_MS = 25;

  /** The failed attempts to attach to one address. */
  private static final class Attempts {
    int failures;
    boolean isRefused;
    long nextMs = Threads.nowMs();
  }

  private final HQueue queue;
  private final String label;
  private final Registration registration;
  private final Dispatcher dispatcher;
  private final LoggedProblems logged;
  /** It is told of each stream that is about to be served. */
  private final Consumer<PushStream> onAttach;
  private final boolean isMain;
  private final Executor threads;
  private final Set<PushStream> streams = new HashSet<>();
  private final Set<String> attaching = new HashSet<>();
  private final Map<String, Attempts> attempts = new HashMap<>();
  /** By advertised address, the configured address that last led to that broker. Behind a port mapping, only the latter works. */
  private final Map<String, String> aliases = new HashMap<>();
  private Set<String> lastOwners = Collections.emptySet();
  private HQueueException lastError;
  private boolean detached;
  private boolean closed;

  Attachments(HQueue queue, Subscription subscription, String label, Dispatcher dispatcher, LoggedProblems logged,
      Consumer<PushStream> onAttach) {
    this.queue = queue;
    this.label = label;
    this.dispatcher = dispatcher;
    this.logged = logged;
    this.onAttach = onAttach;
    isMain = subscription.mainWorkerId == null;
    threads = queue.client.carriers.threads;
    registration = new Registration(queue, subscription, dispatcher.pool.size, dispatcher.orphans());
  }

  /** Attaches to one of the configured brokers. No listener runs before {@link #maintain}. */
  PushStream attachFirst() throws HQueueException {
    HQueueException failure = null;
    for (Iterator<String> rest = queue.brokers.addresses.iterator(); rest.hasNext();) {
      try {
        PushStream stream = registration.attach(rest.next(), !rest.hasNext());
        add(stream);
        return stream;
      } catch (HQueueException error) {
        failure = failure == null || failure.isTransient() ? error : failure;
      }
    }
    throw failure;
  }

  /** Follows the owners until {@link #detach}. */
  synchronized void maintain(PushStream first) throws InterruptedException {
    threads.execute(() -> serve(first));
    followOwners();
  }

  /**
   * Attaches to the broker of another slot group's stream, and then follows the owners until {@link #detach}.
   *
   * @throws HQueueException if that broker refuses. Other failures are retried.
   */
  void maintainBeside(PushStream other) throws HQueueException, InterruptedException {
    registration.expect(other.identity);
    try {
      PushStream first = registration.attach(other.dialed(), false);
      if (add(first)) {
        maintain(first);
      }
    } catch (HQueueException error) {
      if (error.isRefusal()) {
        throw error;
      }
      backOff(other.dialed(), error);
      followOwners();
    }
  }

  private synchronized void followOwners() throws InterruptedException {
    while (!detached) {
      wait(attachWhereDue());
    }
  }

  String workerId() {
    return registration.workerId;
  }

  synchronized State state() {
    if (!streams.isEmpty() && owners().stream().allMatch(this::hasStream)) {
      return State.ACTIVE;
    }
    return attempts.values().stream().anyMatch(failed -> failed.isRefused) ? State.REFUSED : State.CONNECTING;
  }

  synchronized HQueueException lastError() {
    return lastError;
  }

  /** Records and reports a failure that is not about a stream. */
  synchronized void noteError(HQueueException error) {
    if (!detached) {
      lastError = error;
      LOG.error("{}", error.getMessage());
      queue.client.report(error);
    }
  }

  synchronized void detach() {
    detached = true;
    streams.forEach(PushStream::detach);
    notifyAll();
  }

  /** Returns false if a broker has not closed its stream by the deadline. */
  synchronized boolean awaitClosed(long deadlineMs) throws InterruptedException {
    return Threads.await(this, streams::isEmpty, deadlineMs);
  }

  /** Waits briefly, and returns whether the streams are closed and no further attach is needed to report the last results. */
  synchronized boolean pollReported() throws InterruptedException {
    return Threads.await(this, () -> streams.isEmpty() && !isReporting(), Threads.nowMs() + LEAVING_CHECK_MS);
  }

  /** An attach that has begun may lead to the owner, even if another broker has taken the results since. */
  private boolean isReporting() {
    return attaching.isEmpty() ? dispatcher.orphans().needsBroker() : dispatcher.orphans().hasTimeToReport();
  }

  /** A subscriber that is leaving attaches only to name its running jobs or to report its last results. Call this repeatedly while it drains. */
  synchronized void followJobs() {
    if (!closed && dispatcher.orphans().needsBroker()) {
      attachWhereDue();
    }
  }

  synchronized void close() {
    detached = true;
    closed = true;
    streams.forEach(PushStream::close);
    notifyAll();
  }

  /** Starts the attempts that are due. Returns the time until the next one, or 0 if there is none. */
  private long attachWhereDue() {
    long waitMs = 0;
    for (List<String> choices : missing()) {
      if (Collections.disjoint(choices, attaching)) {
        choices.forEach(this::attemptsAt);
        String address = Collections.min(choices, Comparator.comparingLong(choice -> attemptsAt(choice).nextMs));
        long leftMs = attemptsAt(address).nextMs - Threads.nowMs();
        if (leftMs > 0) {
          waitMs = waitMs == 0 ? leftMs : Math.min(waitMs, leftMs);
        } else {
          attaching.add(address);
          threads.execute(() -> attachTo(address));
        }
      }
    }
    return waitMs;
  }

  /** For each stream that is missing, the addresses to try in turn. With no stream at all, any broker will do. */
  private List<List<String>> missing() {
    List<List<String>> missing = new ArrayList<>();
    if (streams.isEmpty()) {
      missing.add(new ArrayList<>(queue.brokers.addresses));
      missing.get(0).addAll(lastOwners);
    } else {
      lastOwners = owners();
      lastOwners.stream().filter(owner -> !hasStream(owner)).forEach(owner -> missing.add(Arrays.asList(owner, aliases.getOrDefault(owner, owner))));
    }
    attempts.keySet().removeIf(address -> missing.stream().noneMatch(choices -> choices.contains(address)));
    return missing;
  }

  private Set<String> owners() {
    return streams.stream().flatMap(stream -> stream.owners.stream()).filter(owner -> !owner.isEmpty())
        .collect(Collectors.toCollection(LinkedHashSet::new));
  }

  private boolean hasStream(String owner) {
    return streams.stream().anyMatch(stream -> stream.leadsTo(owner));
  }

  private Attempts attemptsAt(String address) {
    return attempts.computeIfAbsent(address, absent -> new Attempts());
  }

  private void attachTo(String address) {
    try {
      PushStream stream = registration.attach(address, false);
      if (add(stream)) {
        serve(stream);
      }
    } catch (HQueueException | RuntimeException | Error error) {
      synchronized (this) {
        attaching.remove(address);
        backOff(address, HQueueException.of(error));
      }
    }
  }

  /** Returns false, and closes the stream, if the subscriber has stopped. */
  private synchronized boolean add(PushStream stream) {
    String address = stream.dialed();
    attaching.remove(address);
    if (closed) {
      stream.close();
      return false;
    } else if (detached) {
      stream.detach();
    }
    if (queue.brokers.addresses.contains(address)) {
      aliases.values().remove(address);
      aliases.put(stream.address, address);
      // The configured address may lead to another cluster than before.
      streams.stream().filter(other -> !queue.brokers.addresses.contains(other.dialed()) && !other.identity.matches(stream.identity))
          .forEach(PushStream::close);
    }
    attempts.remove(address);
    streams.add(stream);
    lastOwners = owners();
    if (isMain) {
      LOG.info("{} is attached to {}", label, address);
    }
    stream.warnings.stream().filter(logged::isNewWarning).forEach(warning -> LOG.warn("{}: {}", label, warning));
    notifyAll();
    return true;
  }

  private void serve(PushStream stream) {
    onAttach.accept(stream);
    stream.serve(dispatcher, this::wake, reason -> {
      synchronized (this) {
        streams.remove(stream);
        backOff(stream.dialed(), reason);
      }
    });
  }

  private synchronized void backOff(String address, HQueueException error) {
    notifyAll();
    Attempts failed = attemptsAt(address);
    failed.nextMs = Threads.nowMs() + (error.isForeign() ? FOREIGN_MS : dispatcher.orphans().pauseMs(Threads.backoffMs(failed.failures++)));
    if (detached) {
      return;
    }
    failed.isRefused = error.isRefusal();
    // A refusal says more than another broker that is out of reach.
    lastError = failed.isRefused || state() != State.REFUSED ? error : lastError;
    if (logged.isReportDue(address + " " + error.getCode() + " " + error.isForeign())) {
      String text = label + (failed.isRefused ? " is refused by " : " is not attached to ") + address + ", and keeps trying: " + error.getMessage();
      if (failed.isRefused) {
        LOG.error("{}", text);
      } else {
        LOG.warn("{}", text);
      }
      queue.client.report(error.withMessage(text));
    }
  }

  private synchronized void wake() {
    notifyAll();
  }
}
