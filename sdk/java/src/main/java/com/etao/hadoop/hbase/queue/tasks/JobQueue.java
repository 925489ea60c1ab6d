package com.etao.hadoop.hbase.queue.tasks;

import com.etao.hadoop.hbase.queue.HQueueClient;
import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.JobControl;
import com.etao.hadoop.hbase.queue.JobSender;
import com.etao.hadoop.hbase.queue.Queue;
import java.time.Duration;

/** The queue that holds the jobs. It connects on first use, creates the queue if it is missing, and retries. Thread-safe. */
final class JobQueue {
  static final String SUBSCRIBER = "tasks";
  /** A call with this patience waits for its reply until its timeout. */
  private static final int UNLIMITED_PATIENCE = Integer.MAX_VALUE;

  final String name;
  private final int partitions;
  private final Duration ttl;
  private final Duration dedupWindow;
  private final Duration retryFor;
  private final boolean ownsClient;
  private HQueueClient client;
  private JobSender sender;
  private boolean closed;

  JobQueue(TasksBuilder settings) {
    name = settings.queueName;
    partitions = settings.partitions;
    ttl = settings.ttl;
    dedupWindow = settings.dedupWindow;
    retryFor = settings.retryFor;
    client = settings.client;
    ownsClient = client == null;
  }

  /** The handle does not retry, so that the callers alone decide for how long. */
  Queue open() throws HQueueException {
    return sender().open(UNLIMITED_PATIENCE);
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
      sender = new JobSender(client, name, partitions, ttl, retryFor, dedupWindow);
    }
    return sender;
  }

  boolean cancel(String jobName, String key) throws HQueueException {
    return sender().retry(patienceMs -> {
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

  JobControl control() throws HQueueException {
    return new JobControl(sender(), SUBSCRIBER);
  }

  <T> T creatingIfMissing(JobSender.Try<T> call) throws HQueueException {
    return sender().creatingIfMissing(UNLIMITED_PATIENCE, call);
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
