package com.etao.hadoop.hbase.queue;

import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Predicate;
import java.util.stream.Collectors;

/** A subscriber's unfinished pushes, and where their results go. The dispatcher's lock guards it. */
final class Ledger {
  final Orphans orphans = new Orphans();
  /** Waiting and running pushes, by partition. */
  private final Map<Short, List<Push>> unfinished = new HashMap<>();
  private final Unacknowledged unacknowledged = new Unacknowledged();
  /** The slow jobs that have succeeded since their broker's last frame. The connection may have been dead already. */
  private final List<Push> unconfirmed = new ArrayList<>();

  boolean isEmpty() {
    return unfinished.isEmpty();
  }

  /** Returns false if the push must not run because of an unfinished one. Its result is then ready. */
  boolean admit(Push push, boolean retiresWhenHung) {
    orphans.notePush(push);
    List<Push> others = unfinished.getOrDefault(push.partition, Collections.emptyList());
    if (others.stream().anyMatch(push::retriesHung)) {
      push.declineRetryOfHung(retiresWhenHung);
      return false;
    }
    if (others.stream().anyMatch(push::conflictsWith)) {
      return false;
    }
    return unfinished.computeIfAbsent(push.partition, absent -> new ArrayList<>()).add(push);
  }

  void start(Push push) {
    push.consumed = unacknowledged.take(push);
    push.sinceMs = Threads.nowMs();
    push.reportedNanos = System.nanoTime();
    push.isStarted = true;
  }

  void finish(Push push) {
    List<Push> others = unfinished.get(push.partition);
    others.remove(push);
    if (others.isEmpty()) {
      unfinished.remove(push.partition);
    }
    if (push.job.isAbandoned && push.consumed > push.reported) {
      unacknowledged.remember(push);
    } else if (push.isSlow && push.isAwaited() && push.isConsumed()) {
      unconfirmed.add(push);
    }
    if (push.isStarted && !push.job.isAbandoned) {
      orphans.noteJobEnded();
    }
    answer(push);
  }

  /** Only the first answer to a push counts. */
  void answer(Push push) {
    if (push.isAnswered) {
      return;
    }
    push.isAnswered = true;
    if (push.isOrphan()) {
      orphans.finish(push);
    } else {
      push.stream.remember(push.finishedJobs());
      push.stream.report(push.result());
    }
  }

  /** Applies a broker's frame. */
  void update(Replies stream, Set<Long> cancelled, Set<Long> moved) {
    if (!cancelled.isEmpty() || !moved.isEmpty()) {
      orphans.cancel(stream, cancelled);
      orphans.nameAgain(stream, moved);
      awaited(stream, push -> cancelled.contains(push.id)).forEach(push -> push.job.isAbandoned = true);
      move(stream, push -> moved.contains(push.id));
    }
    unconfirmed.removeIf(push -> push.stream == stream);
  }

  /** No job can finish during this call, so each one is either in the stream's results or named. */
  void lose(Replies stream, boolean isOrderly) {
    boolean isDetached = isOrderly && stream.hasDetached() && awaited(stream, push -> true).isEmpty();
    orphans.forget(stream, isDetached);
    move(stream, push -> true);
    unconfirmed.removeIf(push -> push.stream == stream);
  }

  /** Selects among the pushes whose results this stream's broker is waiting for. */
  List<Push> awaited(Replies stream, Predicate<Push> which) {
    return unfinished.values().stream().flatMap(List::stream).filter(push -> push.stream == stream && push.isAwaited()).filter(which)
        .collect(Collectors.toList());
  }

  /** Handles pushes whose results this stream's broker no longer takes. */
  private void move(Replies stream, Predicate<Push> which) {
    for (Push push : unconfirmed) {
      if (push.stream == stream && which.test(push)) {
        orphans.add(push, true);
        orphans.finish(push);
      }
    }
    for (Push push : awaited(stream, which)) {
      if (push.isStarted) {
        push.dropUnstarted();
        orphans.add(push, false);
      } else {
        push.isGivenBack = true;
        push.job.isAbandoned = true;
      }
    }
  }
}
