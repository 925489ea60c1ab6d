package com.etao.hadoop.hbase.queue;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Deque;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.thrift.TException;

/**
 * Jobs that have lost their stream or their owner. A worker lets them run, and names them to every broker that it is attached to. Each has
 * one negative id on all streams. The results of a lost stream go to the same brokers and must get there first, so they are kept here too. Thread-safe.
 */
final class Orphans {
  private static final long KEEP_RESULT_MS = 600_000;
  /** More than a worker has slots, and few enough for a registration. Beyond it the names of finished jobs are forgotten. */
  private static final int MAX_JOBS = 12_000;
  private static final long MAX_PAUSE_MS = 250;
  /** How long after its last job a worker that is leaving tries to report its results. This is enough for a broker to restart. */
  private static final long REPORT_WINDOW_MS = 5000;
  /** A call on a shared channel may have 1 MiB, including its header and the names of the queue and the consumer. */
  private static final int MAX_REGISTRATION_BYTES = 1023 << 10;

  /** The fields of a stream's registration that are about jobs. */
  static final class Registered implements Encoder.Fields {
    private final Map<Long, Encoder.Fields> names = new LinkedHashMap<>();
    private List<FinishedJobs> results = Collections.emptyList();
    private long unconfirmedVersion;

    @Override
    public void write(Encoder out) throws TException {
      out.structs(FieldIds.REGISTRATION_RUNNING, names.values(), fields -> fields);
      if (!results.isEmpty()) {
        out.structs(FieldIds.REGISTRATION_FINISHED, results, jobs -> jobs);
      }
    }
  }

  private static final class Orphan {
    final long id;
    final short partition;
    final Set<MessageID> ids = new LinkedHashSet<>();
    final int attempt;
    final long epoch;
    final long sinceMs;
    final JobState job;
    boolean hasEnded;
    Encoder.Fields result;
    List<FinishedJobs> finishedJobs;
    long finishedMs;

    Orphan(Push push) {
      id = push.id;
      partition = push.partition;
      push.held().forEach(message -> ids.add(message.getId()));
      attempt = push.held().get(0).getAttempt();
      epoch = push.epoch;
      sinceMs = push.sinceMs;
      job = push.job;
    }

    /** The TRunningJob as of now. */
    Encoder.Fields name() {
      long runningMs = (result == null ? Threads.nowMs() : finishedMs) - sinceMs;
      boolean hadEnded = hasEnded;
      return out -> {
        out.i64(FieldIds.RUNNING_JOB_PUSH_ID, id)
            .i16(FieldIds.RUNNING_JOB_PARTITION_ID, partition)
            .structs(FieldIds.RUNNING_JOB_IDS, ids, each -> each::write)
            .i64(FieldIds.RUNNING_JOB_RUNNING_MS, runningMs)
            .i32(FieldIds.RUNNING_JOB_ATTEMPT, attempt);
        if (epoch != 0) {
          out.i64(FieldIds.RUNNING_JOB_EPOCH, epoch);
        }
        if (hadEnded) {
          out.bool(FieldIds.RUNNING_JOB_ENDED, true);
        }
      };
    }

    void tell(Replies stream, boolean isNamed) {
      if (!isNamed) {
        stream.name(name());
      }
      if (result != null) {
        stream.remember(finishedJobs);
        stream.report(result);
      }
    }
  }

  /** The open streams whose brokers know the worker protocol. */
  private final Set<Replies> streams = new HashSet<>();
  private final Map<Long, Orphan> running = new LinkedHashMap<>();
  private final Deque<Orphan> finished = new ArrayDeque<>();
  private long lastId;
  private final ResultList unconfirmed = ResultList.unconfirmed();
  /** Counts the additions to that list, to tell whether a registration has missed one. */
  private long unconfirmedVersion;
  private long lastJobEndedMs;
  /** Whether a broker has completed a detach since a stream was last lost or a job last ended. That broker has every result. */
  private boolean isReported;

  /** How long to wait between attempts to attach. An owner waits only briefly to hear of jobs. */
  synchronized long pauseMs(long backoffMs) {
    return hasJobs() ? Math.min(backoffMs, MAX_PAUSE_MS) : backoffMs;
  }

  /** Whether a new stream would be told of any job, running or finished. */
  private boolean hasJobs() {
    return !current().isEmpty() || !unconfirmed.isEmpty(Threads.nowMs());
  }

  synchronized void noteJobEnded() {
    lastJobEndedMs = Threads.nowMs();
    isReported = false;
  }

  /** Whether there are results for a new stream, and a worker that is leaving may still wait for one. */
  synchronized boolean hasTimeToReport() {
    return hasJobs() && Threads.nowMs() - lastJobEndedMs < REPORT_WINDOW_MS;
  }

  /** Whether a worker that is leaving still has to attach. */
  synchronized boolean needsBroker() {
    return hasRunning() || (!isReported && hasTimeToReport());
  }

  /** The ids of the finished jobs whose results may have reached no broker, newest first. */
  synchronized Set<String> unreported() {
    if (isReported || !streams.isEmpty()) {
      return Collections.emptySet();
    }
    List<String> ids = unconfirmed.unreported(Threads.nowMs());
    for (Orphan orphan : current()) {
      if (orphan.hasEnded && orphan.epoch == 0) {
        orphan.ids.forEach(id -> ids.add(JobIds.ofStored(orphan.partition, id)));
      }
    }
    Collections.reverse(ids);
    return new LinkedHashSet<>(ids);
  }

  private boolean hasRunning() {
    return running.values().stream().anyMatch(orphan -> !orphan.job.isAbandoned);
  }

  /** The jobs for a new stream's registration. The results get the room that its other fields leave. */
  synchronized Registered register(Encoder.Fields otherFields) throws HQueueException {
    Registered registered = new Registered();
    current().forEach(orphan -> registered.names.put(orphan.id, orphan.name()));
    registered.unconfirmedVersion = unconfirmedVersion;
    long nowMs = Threads.nowMs();
    if (!unconfirmed.isEmpty(nowMs)) {
      int room = MAX_REGISTRATION_BYTES - Encoder.sizeOf(otherFields) - Encoder.sizeOf(registered);
      registered.results = unconfirmed.report(Math.min(room, ResultList.MAX_REPORT_BYTES), nowMs);
    }
    return registered;
  }

  /** Tells a new stream the results, and what has changed since its registration. */
  synchronized void introduce(Replies stream, Registered registered) {
    streams.add(stream);
    unconfirmed.setPaused(false, Threads.nowMs());
    if (registered.unconfirmedVersion != unconfirmedVersion) {
      stream.reportFinished(unconfirmed.report(ResultList.MAX_REPORT_BYTES, Threads.nowMs()));
    }
    Set<Long> forgotten = new HashSet<>(registered.names.keySet());
    current().forEach(orphan -> orphan.tell(stream, forgotten.remove(orphan.id)));
    forgotten.forEach(id -> stream.report(Push.keeping(id, 0, 0)));
  }

  /** A stream has ended. Unless its broker has completed a detach, its results become unconfirmed. */
  synchronized void forget(Replies stream, boolean isDetached) {
    streams.remove(stream);
    isReported = isDetached && !hasRunning();
    long nowMs = Threads.nowMs();
    unconfirmed.setPaused(streams.isEmpty(), nowMs);
    ResultList results = stream.takeRecent();
    if (!isReported && !results.isEmpty(nowMs)) {
      List<FinishedJobs> report = results.report(ResultList.MAX_REPORT_BYTES, nowMs);
      streams.forEach(other -> other.reportFinished(report));
      unconfirmed.add(results.takeAll(nowMs), nowMs);
      unconfirmedVersion++;
    }
  }

  synchronized void add(Push push, boolean hasEnded) {
    push.id = --lastId;
    Orphan orphan = new Orphan(push);
    orphan.hasEnded = hasEnded;
    running.put(orphan.id, orphan);
    if (running.size() + finished.size() > MAX_JOBS) {
      finished.poll();
    }
    streams.forEach(stream -> orphan.tell(stream, false));
  }

  synchronized void finish(Push push) {
    Orphan orphan = running.remove(push.id);
    orphan.result = push.result();
    orphan.finishedJobs = push.finishedJobs();
    orphan.finishedMs = Threads.nowMs();
    orphan.hasEnded = true;
    // The result may outlast its name. A stream that is being opened still gets it under that name.
    unconfirmed.add(orphan.finishedJobs, orphan.finishedMs);
    streams.forEach(stream -> orphan.tell(stream, true));
    finished.add(orphan);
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
    push.stream.remember(unconfirmed.takePartition(push.partition, push.sinceMs));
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
