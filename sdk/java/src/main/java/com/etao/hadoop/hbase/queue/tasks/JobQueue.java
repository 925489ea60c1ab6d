package com.etao.hadoop.hbase.queue.tasks;

import com.etao.hadoop.hbase.queue.HQueueClient;
import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.JobSender;
import com.etao.hadoop.hbase.queue.JobStatus;
import com.etao.hadoop.hbase.queue.PutOptions;
import com.etao.hadoop.hbase.queue.PutResult;
import com.etao.hadoop.hbase.queue.Queue;
import java.time.Duration;
import java.time.Instant;

/** The queue that holds the jobs. It connects on first use, creates the queue if it is missing, and retries. Thread-safe. */
final class JobQueue {
  static final String SUBSCRIBER = "tasks";
  /** A try can take this long to reach the broker. It is the client's default timeout for a call. */
  private static final Duration CALL_TIME = Duration.ofSeconds(30);

  interface Call<T> {
    T make() throws HQueueException;
  }

  final String name;
  private final int partitions;
  private final Duration ttl;
  private final Duration retryFor;
  private final boolean ownsClient;
  private HQueueClient client;
  private JobSender sender;
  private boolean closed;

  JobQueue(TasksBuilder settings) {
    name = settings.queueName;
    partitions = settings.partitions;
    ttl = settings.ttl;
    retryFor = settings.retryFor;
    client = settings.client;
    ownsClient = client == null;
  }

  /** The handle does not retry, so that the callers alone decide for how long. */
  Queue open() throws HQueueException {
    return sender().open(Retries.UNLIMITED_PATIENCE);
  }

  synchronized JobSender sender() throws HQueueException {
    if (client == null) {
      client = HQueueClient.builder().fromEnvironment().buildClient();
      if (closed) {
        // Its calls then fail with CLOSED, as they would if it had been used before.
        client.close();
      }
    }
    if (sender == null) {
      sender = new JobSender(client, name, partitions, ttl, retryFor);
    }
    return sender;
  }

  PutResult put(Job job) throws HQueueException {
    if (job.getName() == null) {
      return sender().send(job.toPut());
    }
    PutOptions options = job.options.toPutOptions();
    return Retries.call(sender(), retryFor, safeToRepeatFor(job),
        patienceMs -> creatingIfMissing(patienceMs, () -> sender().open(patienceMs).put(job.getMessage(), options)));
  }

  /** A repeat is recognized by its name until the first try is released. A schedule keeps its name. */
  private Duration safeToRepeatFor(Job job) {
    if (job.options.isSchedule()) {
      return Limits.MAX_DELAY;
    } else if (!job.options.hasTime()) {
      return Duration.ZERO;
    }
    Duration untilDue = job.getDelay() != null ? job.getDelay() : Duration.between(Instant.now(), job.getDeliverAt()).minus(retryFor);
    return untilDue.minus(CALL_TIME);
  }

  boolean cancel(String jobName, String key) throws HQueueException {
    return Retries.call(sender(), retryFor, Limits.MAX_DELAY, patienceMs -> {
      try {
        return sender().open(patienceMs).cancelNamed(jobName, key);
      } catch (HQueueException error) {
        // Nothing is pending in a queue that the first enqueue has yet to create.
        if (error.getCode() != Code.NOT_FOUND) {
          throw error;
        }
        return false;
      }
    });
  }

  JobStatus status(String jobId) throws HQueueException {
    return Retries.call(sender(), retryFor, Limits.MAX_DELAY, patienceMs -> sender().open(patienceMs).getJobStatus(jobId, SUBSCRIBER));
  }

  /** Trying the call first costs nothing, and needs no further grant, if the queue exists. */
  <T> T creatingIfMissing(Call<T> call) throws HQueueException {
    return creatingIfMissing(Retries.UNLIMITED_PATIENCE, call);
  }

  private <T> T creatingIfMissing(int patienceMs, Call<T> call) throws HQueueException {
    try {
      return call.make();
    } catch (HQueueException missing) {
      if (missing.getCode() != Code.NOT_FOUND) {
        throw missing;
      }
      sender().createQueue(missing, patienceMs);
    }
    return call.make();
  }

  void close() throws HQueueException {
    HQueueClient owned;
    synchronized (this) {
      closed = true;
      owned = ownsClient ? client : null;
    }
    if (owned != null) {
      owned.close();
    }
  }
}
