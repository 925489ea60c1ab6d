package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueSubscriber.State;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;
import java.util.stream.Collectors;

/**
 * The slots of a subscriber: a main group, and one more for each task that has its own slots. Each group has its own streams, and the
 * brokers see it as one worker. Thread-safe.
 */
final class SlotGroups {
  private static final Log LOG = new Log(HQueueSubscriber.class);
  /** Keeps a line of the log to about 2 KiB. */
  private static final int MAX_LOGGED_JOBS = 100;

  private final class Group {
    final Dispatcher dispatcher;
    final Attachments attachments;

    Group(Subscription subscription, String slotsLabel) {
      dispatcher = new Dispatcher(queue, subscription, handler, slotsLabel, this::noteHung);
      attachments = new Attachments(queue, subscription, label, dispatcher, logged, SlotGroups.this::startReserved);
    }

    private void noteHung(String task) {
      if (dispatcher.givenUp.isBlocked()) {
        attachments.noteError(dispatcher.givenUp.blockedError());
      }
      onHung.accept(task);
    }
  }

  private final HQueue queue;
  private final Handler handler;
  private final String label;
  private final Consumer<String> onHung;
  private final Consumer<HQueueException> onFatal;
  private final LoggedProblems logged = new LoggedProblems();
  /** The main group comes first. Only the constructor changes the list. */
  private final List<Group> groups = new ArrayList<>();
  private final AtomicBoolean hasStartedReserved = new AtomicBoolean();
  private final AtomicBoolean isClosed = new AtomicBoolean();

  SlotGroups(HQueue queue, Subscription subscription, Handler handler, String label, Consumer<String> onHung,
      Consumer<HQueueException> onFatal) {
    this.queue = queue;
    this.handler = handler;
    this.label = label;
    this.onHung = onHung;
    this.onFatal = onFatal;
    groups.add(new Group(subscription, label));
    subscription.reservations(main().workerId()).forEach((task, reserved) -> groups.add(new Group(reserved, "task " + task + " in " + label)));
  }

  private Attachments main() {
    return groups.get(0).attachments;
  }

  private List<Group> reserved() {
    return groups.subList(1, groups.size());
  }

  /** Attaches the main group. No listener runs before {@link #maintain}. */
  PushStream attachFirst() throws HQueueException {
    return main().attachFirst();
  }

  /** Follows the owners until {@link #drain}. */
  void maintain(PushStream first) throws InterruptedException {
    main().maintain(first);
  }

  /** The other groups start at the first broker that accepts the main group. */
  private void startReserved(PushStream stream) {
    if (!hasStartedReserved.getAndSet(true)) {
      try {
        reserved().forEach(group -> queue.client.carriers.threads.execute(() -> maintainReserved(group, stream)));
      } catch (OutOfMemoryError noThread) {
        onFatal.accept(HQueueException.of(noThread));
      }
    }
  }

  private void maintainReserved(Group group, PushStream ofMain) {
    try {
      group.attachments.maintainBeside(ofMain);
    } catch (HQueueException | InterruptedException | RuntimeException | Error error) {
      onFatal.accept(HQueueException.of(error));
    }
  }

  /** The worst state of the groups. */
  State state() {
    State worst = main().state();
    for (Group group : reserved()) {
      State state = group.attachments.state();
      if (worst == State.ACTIVE || state == State.REFUSED) {
        worst = state;
      }
    }
    return worst;
  }

  /** Prefers the error of a group that has not recovered. Null if there has been none. */
  HQueueException lastError() {
    State worst = state();
    HQueueException chosen = null;
    for (Group group : groups) {
      HQueueException error = group.attachments.lastError();
      if (error != null && group.attachments.state() == worst) {
        return error;
      } else if (chosen == null) {
        chosen = error;
      }
    }
    return chosen;
  }

  /** Present while hung jobs fill every slot of a group. */
  Optional<HQueueException> blockedError() {
    return groups.stream().map(group -> group.dispatcher.givenUp).filter(GivenUpJobs::isBlocked).findFirst().map(GivenUpJobs::blockedError);
  }

  Set<Push> healthyJobs() {
    return groups.stream().flatMap(group -> group.dispatcher.healthyJobs().stream()).collect(Collectors.toCollection(HashSet::new));
  }

  boolean isInListener() {
    return groups.stream().anyMatch(group -> group.dispatcher.isInListener());
  }

  void retire() {
    groups.forEach(group -> group.dispatcher.retire());
  }

  void drain() {
    for (Group group : groups) {
      group.attachments.detach();
      group.dispatcher.drain();
    }
  }

  /** Answers for stuck listeners, and attaches where a job has to be reported. Call this repeatedly during a drain. */
  void advanceDrain() {
    for (Group group : groups) {
      group.dispatcher.finishStuck();
      group.attachments.followJobs();
    }
  }

  /** Returns false if a listener is still running at the deadline. */
  boolean awaitIdle(long deadlineMs) throws InterruptedException {
    for (Group group : groups) {
      if (!group.dispatcher.awaitIdle(deadlineMs)) {
        return false;
      }
    }
    return true;
  }

  /** Like {@link #awaitClosed}, but keeps attaching for a while if no broker has the last results. */
  boolean awaitReported(long deadlineMs) throws InterruptedException {
    for (Group group : groups) {
      do {
        advanceDrain();
      } while (Threads.nowMs() < deadlineMs && !group.attachments.pollReported());
    }
    return awaitClosed(deadlineMs);
  }

  /** Returns false if a broker has not closed its stream by the deadline. */
  boolean awaitClosed(long deadlineMs) throws InterruptedException {
    for (Group group : groups) {
      if (!group.attachments.awaitClosed(deadlineMs)) {
        return false;
      }
    }
    return true;
  }

  void answerRunning() {
    groups.forEach(group -> group.dispatcher.answerRunning());
  }

  private void warnOfUnreported() {
    List<String> ids = groups.stream().flatMap(group -> group.dispatcher.orphans().unreported().stream()).collect(Collectors.toList());
    if (!ids.isEmpty()) {
      String listed = ids.stream().limit(MAX_LOGGED_JOBS).collect(Collectors.joining(" "));
      LOG.warn("{}: could not report finished jobs to a broker, so they may run again: total {}, job ids {}", label, ids.size(), listed);
    }
  }

  void close() {
    if (!isClosed.getAndSet(true)) {
      warnOfUnreported();
    }
    for (Group group : groups) {
      group.attachments.close();
      group.dispatcher.close();
    }
  }
}
