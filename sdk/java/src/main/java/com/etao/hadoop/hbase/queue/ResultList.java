package com.etao.hadoop.hbase.queue;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.Deque;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Predicate;

/**
 * A bounded list of a worker's results, from which a broker learns what it had not stored. Dropping a result is always safe, because its
 * job is then repeated. A wrong one would lose a job. Not thread-safe.
 */
final class ResultList {
  /** Leaves a quarter of a frame for the rest of a registration. */
  static final int MAX_REPORT_BYTES = 768 << 10;
  /** The encoded size of a frame with an empty list. */
  private static final int LIST_BYTES = 9;
  /** Keeps a list to about ten megabytes. */
  private static final int MAX_IDS = 100_000;
  /** Covers the time until a broker stores a result, and the time that it takes to notice a dead connection. */
  private static final long KEEP_RECENT_MS = 15_000;
  /** A partition may never push to this worker again, so its results are dropped after this much time with an open stream. */
  private static final long KEEP_UNCONFIRMED_MS = 600_000;

  private static final class Entry {
    final FinishedJobs jobs;
    final long addedMs;

    Entry(FinishedJobs jobs, long addedMs) {
      this.jobs = jobs;
      this.addedMs = addedMs;
    }
  }

  private final long maxAgeMs;
  /** The oldest comes first. */
  private final Deque<Entry> entries = new ArrayDeque<>();
  /** The partitions that may have results, so that most pushes need no search. */
  private final Set<Short> partitions = new HashSet<>();
  private int weight;
  /** Null while the results age. */
  private Long pausedAtMs;
  /** The total length of the earlier pauses. */
  private long pausedForMs;

  private ResultList(long maxAgeMs) {
    this.maxAgeMs = maxAgeMs;
  }

  /** A list for the results of an open stream. */
  static ResultList recent() {
    return new ResultList(KEEP_RECENT_MS);
  }

  /** A list for the results of streams that have ended. */
  static ResultList unconfirmed() {
    return new ResultList(KEEP_UNCONFIRMED_MS);
  }

  /** Stops or continues the ageing of the results. */
  void setPaused(boolean isPaused, long nowMs) {
    pausedForMs = nowMs - clockMs(nowMs);
    pausedAtMs = isPaused ? Long.valueOf(nowMs) : null;
  }

  private long clockMs(long nowMs) {
    return (pausedAtMs == null ? nowMs : pausedAtMs) - pausedForMs;
  }

  /** The ids of the jobs whose results no broker has had for long enough to store them. */
  List<String> unreported(long nowMs) {
    List<String> ids = new ArrayList<>();
    entries.stream().filter(entry -> clockMs(nowMs) - entry.addedMs < KEEP_RECENT_MS).forEach(entry -> ids.addAll(entry.jobs.jobIds()));
    return ids;
  }

  void add(List<FinishedJobs> results, long nowMs) {
    for (FinishedJobs jobs : results) {
      entries.add(new Entry(jobs, clockMs(nowMs)));
      partitions.add(jobs.partition);
      weight += jobs.weight;
    }
    trim(nowMs);
  }

  boolean isEmpty(long nowMs) {
    trim(nowMs);
    return entries.isEmpty();
  }

  List<FinishedJobs> takeAll(long nowMs) {
    return take(jobs -> true, nowMs);
  }

  List<FinishedJobs> takePartition(short partition, long nowMs) {
    return partitions.remove(partition) ? take(jobs -> jobs.partition == partition, nowMs) : Collections.emptyList();
  }

  private List<FinishedJobs> take(Predicate<FinishedJobs> which, long nowMs) {
    trim(nowMs);
    List<FinishedJobs> taken = new ArrayList<>();
    for (int left = entries.size(); left > 0; left--) {
      Entry entry = entries.remove();
      if (which.test(entry.jobs)) {
        taken.add(entry.jobs);
        weight -= entry.jobs.weight;
      } else {
        entries.add(entry);
      }
    }
    return taken;
  }

  private void trim(long nowMs) {
    while (!entries.isEmpty() && (weight > MAX_IDS || clockMs(nowMs) - entries.peek().addedMs > maxAgeMs)) {
      weight -= entries.remove().jobs.weight;
    }
  }

  /** The newest results that fit. The consumed messages of a partition and epoch share one element. */
  List<FinishedJobs> report(int maxBytes, long nowMs) {
    trim(nowMs);
    List<FinishedJobs> report = new ArrayList<>();
    Map<List<Number>, List<FinishedJobs>> consumed = new HashMap<>();
    int bytes = LIST_BYTES;
    for (Iterator<Entry> older = entries.descendingIterator(); older.hasNext();) {
      FinishedJobs jobs = older.next().jobs;
      List<Number> origin = Arrays.asList(jobs.partition, jobs.epoch);
      boolean sharesElement = jobs.failure == null && consumed.containsKey(origin);
      bytes += sharesElement ? jobs.runs.length : jobs.encodedBytes();
      if (bytes > maxBytes) {
        break;
      } else if (jobs.failure == null) {
        consumed.computeIfAbsent(origin, absent -> new ArrayList<>()).add(jobs);
      } else {
        report.add(jobs);
      }
    }
    // The attempts of a message stay in the order in which they failed.
    Collections.reverse(report);
    consumed.values().forEach(parts -> report.add(FinishedJobs.join(parts)));
    return report;
  }
}
