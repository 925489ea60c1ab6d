package com.etao.hadoop.hbase.queue;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * Jobs that have lost their stream or their owner. A worker lets them run, and names them to every broker that it is attached to. Each has
 * one negative id on all streams. Thread-safe.
 */
final class Orphans {
  private static final long KEEP_RESULT_MS = 600_000;
  private static final int MAX_RESULTS = 512;
  private static final long MAX_PAUSE_MS = 250;

  private static final class Orphan {
    final long id;
    final short partition;
    final Set<MessageID> ids = new LinkedHashSet<>();
    final int attempt;
    final long sinceMs;
    final JobState job;
    Encoder.Fields result;
    long finishedMs;

    Orphan(Push push) {
      id = push.id;
      partition = push.partition;
      push.held().forEach(message -> ids.add(message.getId()));
      attempt = push.held().get(0).getAttempt();
      sinceMs = push.sinceMs;
      job = push.job;
    }

    /** The TRunningJob as of now. */
    Encoder.Fields name() {
      long runningMs = (result == null ? Threads.nowMs() : finishedMs) - sinceMs;
      return out -> out.i64(FieldIds.RUNNING_JOB_PUSH_ID, id)
          .i16(FieldIds.RUNNING_JOB_PARTITION_ID, partition)
          .structs(FieldIds.RUNNING_JOB_IDS, ids, each -> each::write)
          .i64(FieldIds.RUNNING_JOB_RUNNING_MS, runningMs)
          .i32(FieldIds.RUNNING_JOB_ATTEMPT, attempt);
    }

    void tell(Replies stream, boolean isNamed) {
      if (!isNamed) {
        stream.name(name());
      }
      if (result != null) {
        stream.report(result);
      }
    }
  }

  /** The open streams whose brokers know the worker protocol. */
  private final Set<Replies> streams = new HashSet<>();
  private final Map<Long, Orphan> running = new LinkedHashMap<>();
  private final Deque<Orphan> finished = new ArrayDeque<>();
  private long lastId;

  /** How long to wait between attempts to attach. An owner waits only briefly to hear of jobs. */
  synchronized long pauseMs(long backoffMs) {
    return current().isEmpty() ? backoffMs : Math.min(backoffMs, MAX_PAUSE_MS);
  }

  synchronized boolean hasRunning() {
    return running.values().stream().anyMatch(orphan -> !orphan.job.isAbandoned);
  }

  /** The jobs for a new stream's registration. */
  synchronized Map<Long, Encoder.Fields> names() {
    Map<Long, Encoder.Fields> names = new LinkedHashMap<>();
    current().forEach(orphan -> names.put(orphan.id, orphan.name()));
    return names;
  }

  /** Tells a new stream the results, and what has changed since its registration. */
  synchronized void introduce(Replies stream, Set<Long> registered) {
    streams.add(stream);
    Set<Long> forgotten = new HashSet<>(registered);
    current().forEach(orphan -> orphan.tell(stream, forgotten.remove(orphan.id)));
    forgotten.forEach(id -> stream.report(Push.keeping(id, 0, 0)));
  }

  synchronized void forget(Replies stream) {
    streams.remove(stream);
  }

  synchronized void add(Push push) {
    push.id = --lastId;
    Orphan orphan = new Orphan(push);
    running.put(orphan.id, orphan);
    streams.forEach(stream -> orphan.tell(stream, false));
  }

  synchronized void finish(Push push) {
    Orphan orphan = running.remove(push.id);
    orphan.result = push.result();
    orphan.finishedMs = Threads.nowMs();
    streams.forEach(stream -> orphan.tell(stream, true));
    finished.add(orphan);
    if (finished.size() > MAX_RESULTS) {
      finished.remove();
    }
  }

  /** A broker forgets a job that has moved, although its partition may come back. */
  synchronized void nameAgain(Replies stream, Set<Long> ids) {
    current().stream().filter(orphan -> ids.contains(orphan.id)).forEach(orphan -> orphan.tell(stream, false));
  }

  synchronized void cancel(Replies origin, Set<Long> ids) {
    finished.removeIf(orphan -> ids.contains(orphan.id));
    for (Orphan orphan : running.values()) {
      if (ids.contains(orphan.id)) {
        orphan.job.isAbandoned = true;
        streams.stream().filter(stream -> stream != origin).forEach(stream -> stream.report(Push.keeping(orphan.id, 0, 0)));
      }
    }
  }

  /** A push shows that its partition's owner has been told the results. If it repeats a job, the owner has not adopted that job. */
  synchronized void notePush(Push push) {
    finished.removeIf(orphan -> orphan.partition == push.partition);
    for (Orphan orphan : running.values()) {
      if (orphan.partition == push.partition && push.messages.stream().map(Message::getId).anyMatch(orphan.ids::contains)) {
        orphan.job.isAbandoned = true;
      }
    }
  }

  private List<Orphan> current() {
    finished.removeIf(orphan -> Threads.nowMs() - orphan.finishedMs >= KEEP_RESULT_MS);
    List<Orphan> current = new ArrayList<>(running.values());
    current.addAll(finished);
    current.removeIf(orphan -> orphan.job.isAbandoned);
    return current;
  }
}
