package com.etao.hadoop.hbase.queue.tasks;

import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.JobCounts;
import com.etao.hadoop.hbase.queue.JobStatus;
import com.etao.hadoop.hbase.queue.ListedJob;
import com.etao.hadoop.hbase.queue.TaskPolicy;
import java.io.Closeable;
import java.io.UncheckedIOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.Stream;

/**
 * The tasks of one queue. Define them here, enqueue them with {@link Task#enqueue}, and run them with a {@link Worker}. Thread-safe.
 *
 * <p>This example enqueues jobs of a task {@code sendMail} in several ways, and cancels two of them:
 *
 * <pre>{@code
 * // A named job can be cancelled by its name and key.
 * sendMail.enqueue(Mail.to("b@example.com"), new JobOptions().setKey("acme").setName("trial").setDelay(Duration.ofDays(14)));
 * System.out.println("reminder cancelled: " + tasks.cancel("trial", "acme"));
 *
 * // A repeat with the same idempotency key stores nothing.
 * Job survey = sendMail.enqueue(Mail.to("g@example.com"), new JobOptions().setIdempotencyKey("survey-17").setDelay(Duration.ofDays(3)));
 * System.out.println("duplicate: " + survey.isDuplicate());
 *
 * // A bulk enqueue reads any iterable.
 * JobOptions tomorrow = new JobOptions().setDelay(Duration.ofDays(1));
 * Stream<Job> newsletter = Stream.of("e@example.com", "f@example.com").map(address -> sendMail.job(Mail.to(address), tomorrow));
 * System.out.println("enqueued " + tasks.enqueueMany(newsletter::iterator));
 *
 * // From a list, it can also return the ids.
 * List<Job> offers = Arrays.asList(sendMail.job(Mail.to("h@example.com"), tomorrow), sendMail.job(Mail.to("i@example.com"), tomorrow));
 * List<String> ids = tasks.enqueueManyWithIds(offers);
 * System.out.println("offer cancelled: " + tasks.cancelJob(ids.get(1)));
 * }</pre>
 */
public final class Tasks implements Closeable {
  final JsonCodec codec;
  final boolean lossyArguments;
  final JobQueue queue;
  final SqlOutbox outbox;
  final Set<String> names = ConcurrentHashMap.newKeySet();
  /** The workers that have been started and not closed. */
  final Set<Worker> workers = ConcurrentHashMap.newKeySet();
  private final AtomicReference<Recording> recording = new AtomicReference<>();

  Tasks(TasksBuilder settings) {
    codec = settings.codec;
    lossyArguments = settings.lossyArguments;
    queue = new JobQueue(settings);
    outbox = new SqlOutbox(settings.queueName);
  }

  /** Returns a builder for the tasks of this queue. The queue is created on first use if it is missing. */
  public static TasksBuilder builder(String queueName, JsonCodec codec) {
    return new TasksBuilder(queueName, codec);
  }

  /**
   * Defines a task, without calling a broker.
   *
   * @param name the topic of its jobs, of 1 to 255 bytes
   * @param type a class that the codec writes as a JSON object, or {@code Void} for a task whose argument is always null
   * @throws IllegalArgumentException if another task has this name
   */
  public <T> Task<T> define(String name, Class<T> type) {
    return define(name, type, new TaskPolicy());
  }

  /** Defines a task whose policy has only {@link TaskPolicy#withMaxAttempts a number of attempts}. */
  public <T> Task<T> define(String name, Class<T> type, int maxAttempts) {
    return define(name, type, new TaskPolicy().withMaxAttempts(maxAttempts));
  }

  /** Defines a task with its own retries and limits. */
  public <T> Task<T> define(String name, Class<T> type, TaskPolicy policy) {
    Objects.requireNonNull(type, "type");
    Objects.requireNonNull(policy, "policy");
    Limits.require(names.add(Limits.checkName(name)), "task " + name + " is already defined");
    return new Task<>(this, name, type, policy);
  }

  /**
   * Enqueues jobs from {@link Task#job} in batches, and returns their number once all are durable. It reads the iterable on this thread, holds
   * at most about 2,000 jobs, and keeps each key's order. It is not atomic. For a stream, pass {@code stream::iterator}.
   * Jobs with a name or a transaction are batched only if they come from a {@code Collection}.
   *
   * <p>From a {@code Collection}, up to 1,000 consecutive jobs of one transaction share a statement, and fail together. Any other iterable takes a
   * statement for each job, because it may commit between two of them.
   *
   * @throws EnqueueManyException if a job or the iterable fails. It says which jobs are stored.
   */
  public long enqueueMany(Iterable<Job> jobs) throws EnqueueManyException {
    return new BulkEnqueue(this, null).run(Objects.requireNonNull(jobs, "jobs"));
  }

  /**
   * Like {@link #enqueueMany}, but returns the job ids in the order of the list. A duplicate has the id of the earlier job.
   *
   * @throws IllegalArgumentException before anything is stored, if a job has a transaction. Such a job gets its id only after the commit.
   * @throws EnqueueManyException if a job fails. The jobs that are stored then have their {@link Job#jobId ids}.
   */
  public List<String> enqueueManyWithIds(List<Job> jobs) throws EnqueueManyException {
    boolean hasTransaction = Objects.requireNonNull(jobs, "jobs").stream().anyMatch(job -> job != null && job.getTransaction() != null);
    Limits.require(!hasTransaction, "a job in a transaction gets its id only after the commit: use enqueueMany");
    List<String> ids = new ArrayList<>(jobs.size());
    new BulkEnqueue(this, ids).run(jobs);
    return ids;
  }

  /**
   * Cancels an unfinished job by its {@link Job#jobId id}, and interrupts it if it is running. It retries as an enqueue does.
   * It needs the operate grant. For a scheduled job the produce grant is enough, and for one that is due the consume grant.
   *
   * @return true if the job is {@code skipped} with the reason {@code cancelled}, and does not start again. A repeated call is true too.
   *     False if the job has finished in another way, or is unknown.
   * @throws HQueueException with {@code INVALID} if the id is malformed.
   *     The code is {@code WRONG_STATE} for the next run of a schedule, and for a queued job if the queue has never had a worker.
   * @throws IllegalArgumentException if the id is null or empty
   */
  public boolean cancelJob(String jobId) throws HQueueException {
    Limits.checkJobId(jobId);
    Recording current = recording.get();
    return current != null ? current.cancelJob(jobId) : queue.control().cancel(jobId);
  }

  /** Like {@link #cancel(String, String)}, for a job that was enqueued without a key. */
  public boolean cancel(String name) throws HQueueException {
    return cancel(name, null);
  }

  /**
   * Cancels the job or schedule with this name and key, and retries as an enqueue does. When it returns, none is pending.
   * To cancel a job by its id, use {@link #cancelJob}.
   *
   * @return true if one was pending. If a reply was lost, it can be false although an earlier try has cancelled the job.
   */
  public boolean cancel(String name, String key) throws HQueueException {
    String actualKey = Limits.keyOfNamed(name, key);
    Recording current = recording.get();
    return current != null ? current.cancel(name, actualKey) : queue.cancel(name, actualKey);
  }

  /**
   * Asks what has become of a job, by its {@link Job#jobId id}, and retries as an enqueue does. Any process with the produce grant can call
   * it. During a recording the state is {@code skipped} for a job that {@link #cancelJob} has cancelled, and otherwise {@code unknown}.
   *
   * @throws HQueueException with {@code INVALID} if the id is malformed
   * @throws IllegalArgumentException if the id is null or empty
   */
  public JobStatus status(String jobId) throws HQueueException {
    Limits.checkJobId(jobId);
    Recording current = recording.get();
    return current != null ? current.status(jobId) : queue.control().status(jobId);
  }

  /**
   * Waits until a job is no longer scheduled, queued, running or retrying, and returns its status. The job need not have succeeded.
   * Each waiting thread occupies a connection. During an outage it retries as an enqueue does, but not beyond the timeout.
   *
   * @throws TimeoutException if the job has not ended in time. The job is not cancelled.
   * @throws IllegalArgumentException if the id is null or empty, or the timeout is negative
   */
  public JobStatus awaitJob(String jobId, Duration timeout) throws HQueueException, InterruptedException, TimeoutException {
    Limits.checkJobId(jobId);
    Limits.require(!timeout.isNegative(), "the timeout is negative: " + timeout);
    Recording current = recording.get();
    return current != null ? current.status(jobId) : queue.control().await(jobId, timeout);
  }

  /**
   * Gives a dead job new attempts, or runs a scheduled or retrying one now. It needs the operate grant.
   *
   * @return false if the job has ended in another way, or is unknown. True if it is queued or running, which changes nothing.
   * @throws HQueueException also after a lost reply, because a repeat could retry a job that has died again.
   *     See {@link HQueueException#mayHaveTakenEffect}.
   */
  public boolean retryJob(String jobId) throws HQueueException {
    Limits.checkJobId(jobId);
    return !isRecording() && queue.control().retry(jobId);
  }

  /** Counts the jobs of all tasks, and retries as an enqueue does. */
  public JobCounts counts() throws HQueueException {
    return isRecording() ? JobCounts.zero(false) : queue.control().count(null);
  }

  /** Counts the jobs of the task with this name, which need not be defined here. */
  public JobCounts counts(String task) throws HQueueException {
    Limits.checkName(task);
    return isRecording() ? JobCounts.zero(true) : queue.control().count(task);
  }

  /** Like {@link #jobs(String, String, String)}, for all tasks and keys. */
  public Stream<ListedJob> jobs(String state) throws HQueueException {
    return jobs(state, null, null);
  }

  /** Like {@link #jobs(String, String, String)}, for all keys. */
  public Stream<ListedJob> jobs(String state, String task) throws HQueueException {
    return jobs(state, task, null);
  }

  /**
   * Lists the jobs in one state. Those that have ended come newest first, and the others oldest first. The stream fetches pages as it is
   * consumed, and need not be closed. If that fails, it throws an {@link UncheckedIOException} whose cause is the {@link HQueueException}.
   *
   * @param state any {@link JobStatus#getState state} but {@code unknown}
   * @param task the name of a task, or null for all
   * @param key null for all. An empty key selects the jobs that have none.
   */
  public Stream<ListedJob> jobs(String state, String task, String key) throws HQueueException {
    Objects.requireNonNull(state, "state");
    return isRecording() ? Stream.empty() : queue.control().list(state, task, key);
  }

  /** Stops every worker of the queue from starting jobs, until {@link #unpause()}. Running jobs finish. It needs the operate grant. */
  public void pause() throws HQueueException {
    setPaused(null, true);
  }

  /** Like {@link #pause()}, for the task with this name. Only {@link #unpause(String)} ends this pause. */
  public void pause(String task) throws HQueueException {
    setPaused(Limits.checkName(task), true);
  }

  /** Ends {@link #pause()}. Tasks that were paused by name stay paused. */
  public void unpause() throws HQueueException {
    setPaused(null, false);
  }

  /** Ends {@link #pause(String)}. */
  public void unpause(String task) throws HQueueException {
    setPaused(Limits.checkName(task), false);
  }

  private void setPaused(String task, boolean isPaused) throws HQueueException {
    if (!isRecording()) {
      queue.control().setPaused(task, isPaused);
    }
  }

  /** Returns a new worker, which has no handlers and has not been started. */
  public Worker worker() {
    return new Worker(this);
  }

  /** For unit tests: records enqueues and cancellations instead of sending them, until the recording is closed. */
  public Recording record() {
    Recording started = new Recording(this);
    if (!recording.compareAndSet(null, started)) {
      throw new IllegalStateException("another recording is open");
    }
    return started;
  }

  /** Drains the workers, and then closes the client unless the application has supplied it. */
  @Override
  public void close() throws HQueueException {
    workers.forEach(Worker::close);
    queue.close();
  }

  Job enqueue(Job job) throws HQueueException {
    Recording current = recording.get();
    if (current != null) {
      current.enqueue(job);
    } else if (job.getTransaction() != null) {
      SqlOutbox.requireTransaction(job.getTransaction());
      outbox.put(Collections.singletonList(job));
    } else {
      job.setReceipt(queue.sender().send(job.toPut()));
    }
    return job;
  }

  boolean isRecording() {
    return recording.get() != null;
  }

  void endRecording(Recording ended) {
    recording.compareAndSet(ended, null);
  }
}
