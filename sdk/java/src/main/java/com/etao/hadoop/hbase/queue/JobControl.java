package com.etao.hadoop.hbase.queue;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Duration;
import java.util.Collections;
import java.util.concurrent.TimeoutException;
import java.util.stream.Stream;
import java.util.stream.StreamSupport;
import org.apache.thrift.TException;

/**
 * The calls that manage a subscriber's jobs. They retry as an enqueue does, and a null task means all tasks. It is public only because the task
 * layer is another package. Thread-safe.
 *
 * @hidden
 */
public final class JobControl {
  private final JobSender sender;
  private final Brokers brokers;
  private final String queue;
  private final String subscriber;

  public JobControl(JobSender sender, String subscriber) {
    this.sender = sender;
    this.subscriber = subscriber;
    brokers = sender.queue.brokers;
    queue = sender.queue.name;
  }

  public JobStatus status(String jobId) throws HQueueException {
    return sender.retry(patienceMs -> sender.open(patienceMs).getJobStatus(jobId, subscriber));
  }

  public JobStatus await(String jobId, Duration timeout) throws HQueueException, InterruptedException, TimeoutException {
    return new JobWait(sender, subscriber, jobId, timeout).run();
  }

  public JobCounts count(String task) throws HQueueException {
    return sender.retry(patienceMs -> brokers.read(0, patienceMs, "countJobs",
        out -> out.string(FieldIds.COUNT_JOBS_ARGS_QUEUE_NAME, queue)
            .string(FieldIds.COUNT_JOBS_ARGS_SUBSCRIBER, subscriber)
            .string(FieldIds.COUNT_JOBS_ARGS_TASK, task == null ? "" : task),
        JobCounts::read));
  }

  public Stream<ListedJob> list(String state, String task, String key) {
    return StreamSupport.stream(new JobListing(sender, subscriber, state, task, key), false);
  }

  public boolean cancel(String jobId) throws HQueueException {
    return change("cancelJob",
        out -> out.string(FieldIds.CANCEL_JOB_ARGS_QUEUE_NAME, queue)
            .string(FieldIds.CANCEL_JOB_ARGS_JOB_ID, jobId)
            .string(FieldIds.CANCEL_JOB_ARGS_SUBSCRIBER, subscriber),
        JobControl::readApplied);
  }

  /** A try that may have taken effect is not repeated, because the job could have died again meanwhile. */
  public boolean retry(String jobId) throws HQueueException {
    return brokers.callAtMostOnce(sender.retryForMs, Silence.UNLIMITED, "retryJob",
        out -> out.string(FieldIds.RETRY_JOB_ARGS_QUEUE_NAME, queue)
            .string(FieldIds.RETRY_JOB_ARGS_JOB_ID, jobId)
            .string(FieldIds.RETRY_JOB_ARGS_SUBSCRIBER, subscriber),
        JobControl::readApplied);
  }

  /** A method that ends a pause has the same arguments as the one that begins it. */
  public void setPaused(String task, boolean isPaused) throws HQueueException {
    if (task == null) {
      change(isPaused ? "pauseSubscriber" : "unpauseSubscriber",
          out -> out.string(FieldIds.PAUSE_SUBSCRIBER_ARGS_QUEUE_NAME, queue)
              .string(FieldIds.PAUSE_SUBSCRIBER_ARGS_SUBSCRIBER, subscriber),
          null);
    } else {
      change(isPaused ? "pauseTopics" : "unpauseTopics",
          out -> out.string(FieldIds.PAUSE_TOPICS_ARGS_QUEUE_NAME, queue)
              .string(FieldIds.PAUSE_TOPICS_ARGS_SUBSCRIBER, subscriber)
              .binaries(FieldIds.PAUSE_TOPICS_ARGS_TOPICS, Collections.singletonList(task.getBytes(UTF_8))),
          null);
    }
  }

  /** Makes a change that is safe to repeat. */
  private <T> T change(String method, Encoder.Fields arguments, Decoder.Value<T> result) throws HQueueException {
    return sender.retry(patienceMs -> brokers.callAtMostOnce(0, patienceMs, method, arguments, result));
  }

  private static boolean readApplied(Decoder in) throws TException {
    return Boolean.TRUE.equals(in.only(FieldIds.JOB_CHANGE_APPLIED, Decoder::bool));
  }
}
