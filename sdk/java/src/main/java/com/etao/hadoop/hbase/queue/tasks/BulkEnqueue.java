package com.etao.hadoop.hbase.queue.tasks;

import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.JobPut;
import com.etao.hadoop.hbase.queue.JobSender;
import com.etao.hadoop.hbase.queue.PutResult;
import com.etao.hadoop.hbase.queue.tasks.EnqueueManyException.Failure;
import java.sql.Connection;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/** One call of {@link Tasks#enqueueMany}. It reads the next chunk of jobs while the previous one is in flight. */
final class BulkEnqueue {
  /** A larger chunk would take more memory and save little, since the cost of its call is already small beside that of its jobs. */
  private static final int CHUNK_JOBS = 1000;
  private static final long CHUNK_BYTES = 1 << 20;

  private enum Kind { NUMBERED, IDEMPOTENT, NAMED }

  private static final class Chunk {
    final List<Job> jobs = new ArrayList<>();
    final List<JobPut> puts = new ArrayList<>();
    /** Jobs of different kinds can overtake each other, so the undelayed jobs of a key must have the same. */
    final Map<String, Kind> kindByKey = new HashMap<>();
    /** A key and a name occur once, so that the repeat of a job cannot undo a later one. */
    final Set<List<String>> names = new HashSet<>();
    Connection transaction;
    long bytes;

    /** Returns false if the job belongs in the next chunk. An empty chunk takes any job. */
    boolean offer(Job job, JobPut put) {
      Kind kind = job.getName() != null ? Kind.NAMED : put.isNumbered() ? Kind.NUMBERED : Kind.IDEMPOTENT;
      boolean isOrdered = !put.isDelayed() && (job.options.key != null || kind == Kind.NAMED);
      if ((!jobs.isEmpty() && job.getTransaction() != transaction)
          || (isOrdered && kindByKey.computeIfAbsent(job.getKey(), absent -> kind) != kind)
          || (kind == Kind.NAMED && !names.add(Arrays.asList(job.getKey(), job.getName())))) {
        return false;
      }
      jobs.add(job);
      puts.add(put);
      transaction = job.getTransaction();
      bytes += put.getBytes();
      return true;
    }
  }

  private final Tasks tasks;
  /** Collects the ids of the stored jobs, or is null. A job that is given twice keeps only its last id, so they cannot be read afterwards. */
  private final List<String> ids;
  private final List<Failure> failures = new ArrayList<>();
  private Chunk filling = new Chunk();
  private Chunk inFlight = new Chunk();
  /** How many jobs are stored or among the failures. */
  private long settled;

  BulkEnqueue(Tasks tasks, List<String> ids) {
    this.tasks = tasks;
    this.ids = ids;
  }

  long run(Iterable<Job> jobs) throws EnqueueManyException {
    RuntimeException inputError = null;
    try {
      for (Job job : jobs) {
        take(job, jobs instanceof Collection);
        if (!failures.isEmpty()) {
          break;
        }
      }
    } catch (RuntimeException error) {
      inputError = error;
    } finally {
      flush();
    }
    if (inputError != null || !failures.isEmpty()) {
      throw new EnqueueManyException(settled, failures, inputError != null ? inputError : failures.get(0).getError());
    }
    return settled;
  }

  private void take(Job job, boolean isFromCollection) {
    Limits.require(job != null && job.task.tasks == tasks, "a job is null, or its task was defined by another Tasks");
    if (goesAlone(job, isFromCollection) || tasks.isRecording()) {
      flush();
      if (failures.isEmpty()) {
        enqueueAlone(job);
        return;
      }
    }
    if (job.getTransaction() != null) {
      SqlOutbox.requireTransaction(job.getTransaction());
    }
    JobPut put = job.toPut();
    while (!filling.offer(job, put)) {
      sendChunk();
    }
    if (filling.jobs.size() == CHUNK_JOBS || filling.bytes >= CHUNK_BYTES) {
      sendChunk();
    }
  }

  private static boolean goesAlone(Job job, boolean isFromCollection) {
    // Any other iterable may commit, cancel or block before it gives the next job.
    return !isFromCollection && (job.getName() != null || job.getTransaction() != null);
  }

  private void enqueueAlone(Job job) {
    try {
      tasks.enqueue(job);
      if (ids != null) {
        ids.add(job.jobId());
      }
    } catch (HQueueException error) {
      failures.add(new Failure(settled, job, error));
    }
    settled++;
  }

  private void flush() {
    sendChunk();
    awaitChunk();
  }

  /** After a failure, this fails the chunk instead. */
  private void sendChunk() {
    awaitChunk();
    inFlight = filling;
    filling = new Chunk();
    try {
      if (!failures.isEmpty()) {
        inFlight.puts.forEach(JobPut::skip);
      } else if (inFlight.transaction != null) {
        write(inFlight.jobs);
        inFlight = new Chunk();
      } else if (!inFlight.puts.isEmpty()) {
        tasks.queue.sender().start(inFlight.puts);
      }
    } catch (HQueueException error) {
      JobSender.fail(inFlight.puts, error);
    } catch (RuntimeException | Error error) {
      // Nothing else would settle the chunk.
      inFlight.puts.forEach(JobPut::skip);
      throw error;
    }
  }

  private void write(List<Job> jobs) {
    try {
      tasks.outbox.put(jobs);
      settled += jobs.size();
    } catch (HQueueException | RuntimeException error) {
      HQueueException failure = error instanceof HQueueException ? (HQueueException) error : JobSender.databaseError(HQueueException.Code.FAILED, error, true);
      for (Job job : jobs) {
        failures.add(new Failure(settled++, job, failure));
      }
    }
  }

  private void awaitChunk() {
    JobSender.await(inFlight.puts);
    for (int index = 0; index < inFlight.jobs.size(); index++) {
      Job job = inFlight.jobs.get(index);
      try {
        PutResult receipt = inFlight.puts.get(index).await();
        job.setReceipt(receipt);
        if (ids != null) {
          ids.add(receipt.jobId());
        }
      } catch (HQueueException error) {
        failures.add(new Failure(settled, job, error));
      }
      settled++;
    }
    inFlight = new Chunk();
  }
}
