package com.etao.hadoop.hbase.queue.tasks;

import com.etao.hadoop.hbase.queue.HQueueException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashSet;
import java.util.List;
import java.util.Set;

/** The enqueues and cancellations of all threads, from {@link Tasks#record} until {@link #close}. None reaches a broker. Thread-safe. */
public final class Recording implements AutoCloseable {
  /** A call of {@link Tasks#cancel}. */
  public static final class Cancellation {
    private final String name;
    private final String key;

    private Cancellation(String name, String key) {
      this.name = name;
      this.key = key;
    }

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

  private final Tasks tasks;
  private final List<Job> jobs = new ArrayList<>();
  private final List<Cancellation> cancellations = new ArrayList<>();
  /** The name and key of each named job that has not been cancelled. */
  private final Set<List<String>> pending = new HashSet<>();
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

  public synchronized List<Cancellation> getCancellations() {
    return new ArrayList<>(cancellations);
  }

  /** Ends the recording, which stays readable. */
  @Override
  public void close() {
    tasks.endRecording(this);
  }

  synchronized void enqueue(Job job) throws HQueueException {
    boolean isDuplicate = job.getIdempotencyKey() != null && keys.add(job);
    jobs.add(job);
    if (job.getTransaction() == null) {
      job.setRecorded("recorded-" + jobs.size(), isDuplicate);
    }
    if (job.getName() != null) {
      pending.add(Arrays.asList(job.getName(), job.getKey()));
    }
  }

  synchronized boolean cancel(String name, String key) {
    cancellations.add(new Cancellation(name, key));
    return pending.remove(Arrays.asList(name, key));
  }
}
