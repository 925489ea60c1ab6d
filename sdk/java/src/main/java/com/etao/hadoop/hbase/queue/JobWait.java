package com.etao.hadoop.hbase.queue;

import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.TimeoutException;

/** One wait for the end of a job. Each long poll has a connection to itself, because another call on it would end the poll early. */
final class JobWait {
  private static final List<String> UNFINISHED = Arrays.asList("scheduled", "queued", "running", "retrying");
  /** A broker holds a poll for no longer than this. */
  private static final int MAX_POLL_MS = 20_000;

  private final JobSender sender;
  private final Brokers brokers;
  private final String subscriber;
  private final String jobId;
  private final int timeoutMs;
  private final long deadlineMs;

  JobWait(JobSender sender, String subscriber, String jobId, Duration timeout) {
    this.sender = sender;
    this.subscriber = subscriber;
    this.jobId = jobId;
    brokers = sender.queue.brokers;
    timeoutMs = Threads.millis(timeout);
    deadlineMs = Threads.nowMs() + timeoutMs;
  }

  JobStatus run() throws HQueueException, InterruptedException, TimeoutException {
    try {
      JobStatus status = nextStatus();
      while (UNFINISHED.contains(status.getState())) {
        if (leftMs() == 0) {
          throw timedOut("is still " + status.getState());
        }
        status = nextStatus();
      }
      return status;
    } catch (HQueueException error) {
      if (Thread.interrupted()) {
        throw new InterruptedException("interrupted while waiting for job " + jobId);
      } else if (JobSender.isOutage(error) && leftMs() == 0) {
        throw (TimeoutException) timedOut("has no known status").initCause(error);
      }
      throw error.withoutEffect();
    }
  }

  private JobStatus nextStatus() throws HQueueException {
    try {
      return poll(Math.min(leftMs(), MAX_POLL_MS), Silence.FIRST_PATIENCE_MS);
    } catch (HQueueException error) {
      if (!JobSender.isOutage(error) || leftMs() == 0) {
        throw error;
      }
      // The retry time starts with the outage, however long the poll had lasted.
      return sender.retry(Math.min(leftMs(), sender.retryForMs), patienceMs -> poll(0, patienceMs));
    }
  }

  private JobStatus poll(int waitMs, int patienceMs) throws HQueueException {
    Encoder.Fields arguments = out -> out.string(FieldIds.AWAIT_JOB_ARGS_QUEUE_NAME, sender.queue.name)
        .string(FieldIds.AWAIT_JOB_ARGS_JOB_ID, jobId)
        .string(FieldIds.AWAIT_JOB_ARGS_SUBSCRIBER, subscriber)
        .i32(FieldIds.AWAIT_JOB_ARGS_WAIT_MS, waitMs);
    long silenceMs = Math.min((long) waitMs + patienceMs, (long) leftMs() + JobSender.LEAST_PATIENCE_MS);
    Brokers.Exchange<JobStatus> exchange = connection -> {
      connection.send("awaitJob", arguments);
      connection.awaitReply(silenceMs, brokers);
      return connection.receive("awaitJob", JobStatus::read);
    };
    // A repeat on another broker would wait for the whole time again.
    return brokers.tryInTurn(false, patienceMs, exchange, status -> null);
  }

  private int leftMs() {
    return (int) Math.max(0, deadlineMs - Threads.nowMs());
  }

  private TimeoutException timedOut(String standing) {
    return new TimeoutException("job " + jobId + " " + standing + " after " + timeoutMs + " ms");
  }
}
