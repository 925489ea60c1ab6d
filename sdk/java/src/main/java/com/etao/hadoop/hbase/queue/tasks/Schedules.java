package com.etao.hadoop.hbase.queue.tasks;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.PutOptions.IfPending;
import com.etao.hadoop.hbase.queue.PutResult;
import com.etao.hadoop.hbase.queue.Schedule;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.TreeSet;
import java.util.function.BooleanSupplier;

/**
 * The schedules in a worker's code. Each has its task's name as its name and key, which tells it from those that the application makes at
 * run time. After an error, {@link #declare} and {@link #reportObsolete} continue where they were.
 */
final class Schedules {
  /** Every worker reads the list when it starts, so these bound the load that a deployment puts on the brokers. */
  private static final int PAGE = 1000;
  private static final int MAX_LISTED = 100_000;
  /** More names than this would make the log line unreadable. */
  private static final int MAX_REPORTED = 20;

  /** The tasks that have a schedule. */
  final Set<String> scheduled = new TreeSet<>();
  private final Tasks tasks;
  private final Handlers handlers;
  private final List<Job> jobs = new ArrayList<>();
  private final Deque<Job> undeclared = new ArrayDeque<>();
  /** The handle of each schedule when it was last compared. Every declaration and occurrence changes that. */
  private final Map<String, String> compared = new HashMap<>();
  private final Map<String, String> differences = new HashMap<>();
  private final Set<String> obsolete = new TreeSet<>();
  private boolean hasMoreObsolete;
  private Schedule lastListed;
  private int listed;

  Schedules(Tasks tasks, Handlers handlers) {
    this.tasks = tasks;
    this.handlers = handlers;
  }

  <T> void add(Task<T> task, T argument, JobOptions options) {
    Limits.require(options.isSchedule(), "a schedule needs setCron or setEvery");
    Limits.require(options.name == null && options.key == null, "a worker's schedule has its task's name: use enqueue for one with a name or key");
    Job job = task.job(argument, options.copy().setName(task.getName()));
    Limits.require(scheduled.add(task.getName()), "task " + task.getName() + " already has a schedule");
    jobs.add(job);
    undeclared.add(job);
  }

  boolean isEmpty() {
    return jobs.isEmpty();
  }

  void declare() throws HQueueException {
    while (!undeclared.isEmpty()) {
      Job job = undeclared.getFirst();
      tasks.queue.creatingIfMissing(patienceMs -> tasks.queue.open().put(job.getMessage(), job.options.toPutOptions()));
      undeclared.removeFirst();
    }
  }

  /** Declares the missing ones. It keeps the stored ones, so that two versions of the code do not overwrite each other. */
  void restore() throws HQueueException {
    for (Job job : jobs) {
      PutResult result = tasks.queue.open().put(job.getMessage(), job.options.toPutOptions().setIfPending(IfPending.KEEP));
      if (!result.isDuplicate()) {
        WorkerLog.warn("the worker of " + tasks.queue.name + " has restored the missing schedule of task " + job.getTask());
      } else if (!Objects.equals(result.getHandle(), compared.get(job.getTask()))) {
        compare(job, result.getHandle());
      }
    }
  }

  /** Warns once about each stored rule that differs. */
  private void compare(Job job, String handle) {
    String task = job.getTask();
    String stored;
    try {
      stored = tasks.queue.sender().compareSchedule(task, job.options.cron, job.options.timeZone, job.options.every);
    } catch (HQueueException ignored) {
      // The comparison is only advice, and the next check tries again.
      return;
    }
    if (!stored.isEmpty() && !stored.equals(differences.get(task))) {
      WorkerLog.warn("the stored schedule of task " + task + " in queue " + tasks.queue.name + " differs from the code, and has the rule " + stored
          + ". If this version should apply, restart one of its workers");
    }
    compared.put(task, handle);
    differences.put(task, stored);
  }

  /** It deletes none, because two versions of the code run side by side during a deployment. */
  void reportObsolete(BooleanSupplier isStopping) throws HQueueException {
    List<Schedule> page;
    do {
      page = tasks.queue.open().listSchedules(lastListed, PAGE);
      page.forEach(this::examine);
    } while (page.size() == PAGE && listed < MAX_LISTED && !isStopping.getAsBoolean());
    if (!obsolete.isEmpty()) {
      WorkerLog.warn("queue " + tasks.queue.name + " has schedules that this code does not have, for the tasks " + obsolete
          + (hasMoreObsolete ? " and more" : "") + ": see hqueue delayed list " + tasks.queue.name + " --schedules");
    }
  }

  private void examine(Schedule stored) {
    lastListed = stored;
    listed++;
    String task = new String(stored.getTopic(), UTF_8);
    boolean isFromCode = task.equals(stored.getName()) && Arrays.equals(stored.getTopic(), stored.getKey());
    boolean isDropped = isFromCode && handlers.has(task) && !scheduled.contains(task);
    if (isDropped || !tasks.names.contains(task)) {
      if (obsolete.size() < MAX_REPORTED) {
        obsolete.add(task);
      }
      hasMoreObsolete |= !obsolete.contains(task);
    }
  }
}
