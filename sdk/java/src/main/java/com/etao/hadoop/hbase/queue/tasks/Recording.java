package com.etao.hadoop.hbase.queue.tasks;

import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.JobSender;
import com.etao.hadoop.hbase.queue.JobStatus;
import com.etao.hadoop.hbase.queue.PutOptions.IfPending;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * The enqueues and cancellations of all threads, from {@link Tasks#record} until {@link #close}. None reaches a broker. Thread-safe.
 *
 * <p>A recorded job has no receipt, and its id is a placeholder. If it repeats an idempotency key, {@link Job#isDuplicate} is true, or the enqueue
 * fails with {@code INVALID} if its content differs.
 *
 * <p>After {@link Tasks#cancelJob}, the job's status is {@code skipped} with the reason {@code cancelled}. Every other status is {@code unknown}.
 * For an id that was not recorded, {@code cancelJob} returns false.
 *
 * <p>No job is queued or run, so equal unique jobs are all recorded, {@link Tasks#counts} are zero, and {@link Tasks#jobs} are empty.
 * {@link Tasks#awaitJob} returns the status at once, {@link Tasks#retryJob} returns false, and a pause does nothing.
 */
public final class Recording implements AutoCloseable {
  /** Starts the placeholder that a recorded job has as its id. */
  private static final String ID_PREFIX = "recorded-";

  /** A call of {@link Tasks#cancel}. */
  public static final class Cancellation {
    private final String name;
    private final String key;

    private Cancellation(String name, String key) {
      this.name = name;
      this.key = key;
    }

    /** The name that was given. */
    public String getName() {
      return name;
    }

    /** The key that was given, or else the name. */
    public String getKey() {
      return key;
    }

    @Override
    public String toString() {
      return "Cancellation(key " + key + ", name " + name + ")";
    }
  }

  private enum State { JOB, SCHEDULE, CANCELLED }

  private final Tasks tasks;
  private final List<Job> jobs = new ArrayList<>();
  private final List<Cancellation> cancellations = new ArrayList<>();
  private final List<String> jobCancellations = new ArrayList<>();
  /** The id of each named job that has not been cancelled, by its name and key. */
  private final Map<List<String>, String> pending = new HashMap<>();
  private final Map<String, State> stateById = new HashMap<>();
  private final RecordedKeys keys = new RecordedKeys();

  Recording(Tasks tasks) {
    this.tasks = tasks;
  }

  /** Every enqueue in order, including duplicates and those that were later replaced or cancelled. */
  public synchronized List<Job> getJobs() {
    return new ArrayList<>(jobs);
  }

  /** The arguments of one task's jobs, read back from their JSON as a worker would. */
  public <T> List<T> getArguments(Task<T> task) {
    List<T> arguments = new ArrayList<>();
    for (Job job : getJobs()) {
      try {
        if (job.task == task) {
          arguments.add(task.read(job.getMessage().getValue()));
        }
      } catch (Exception error) {
        throw new IllegalStateException("a worker could not read the argument of " + job + ": " + error, error);
      }
    }
    return arguments;
  }

  /** Every cancellation by name, in order. */
  public synchronized List<Cancellation> getCancellations() {
    return new ArrayList<>(cancellations);
  }

  /** The ids that {@link Tasks#cancelJob} was given, in order. */
  public synchronized List<String> getJobCancellations() {
    return new ArrayList<>(jobCancellations);
  }

  /** Ends the recording, which stays readable. */
  @Override
  public void close() {
    tasks.endRecording(this);
  }

  synchronized void enqueue(Job job) throws HQueueException {
    String newId = ID_PREFIX + (jobs.size() + 1);
    String id = job.getIdempotencyKey() == null ? newId : keys.add(job, newId);
    boolean isDuplicate = !id.equals(newId);
    jobs.add(job);
    if (job.getName() != null) {
      id = addPending(job, newId);
    }
    stateById.put(newId, job.options.isSchedule() ? State.SCHEDULE : State.JOB);
    if (job.getTransaction() == null) {
      job.setRecorded(id, isDuplicate);
    }
  }

  /** Returns the id of the job that has this job's name and key afterwards. */
  private String addPending(Job job, String id) {
    List<String> name = Arrays.asList(job.getName(), job.getKey());
    String earlier = pending.get(name);
    if (earlier != null && job.getIfPending() == IfPending.KEEP) {
      return earlier;
    }
    pending.put(name, id);
    return id;
  }

  synchronized boolean cancel(String name, String key) {
    cancellations.add(new Cancellation(name, key));
    return pending.remove(Arrays.asList(name, key)) != null;
  }

  synchronized boolean cancelJob(String id) throws HQueueException {
    jobCancellations.add(id);
    State state = stateById.get(id);
    if (state == null) {
      return false;
    } else if (state == State.SCHEDULE) {
      throw JobSender.wrongState("job " + id + " is the next run of a schedule, so cancel it by its name");
    }
    stateById.put(id, State.CANCELLED);
    pending.values().remove(id);
    return true;
  }

  synchronized JobStatus status(String id) {
    return stateById.get(id) == State.CANCELLED ? JobStatus.of("skipped", "cancelled") : JobStatus.of("unknown", "recording");
  }
}
