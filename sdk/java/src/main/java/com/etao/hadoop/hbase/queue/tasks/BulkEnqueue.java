package com.etao.hadoop.hbase.queue.tasks;

import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.JobPut;
import com.etao.hadoop.hbase.queue.JobSender;
import com.etao.hadoop.hbase.queue.tasks.EnqueueManyException.Failure;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** One call of {@link Tasks#enqueueMany}. It reads the next chunk of jobs while the previous one is in flight. */
final class BulkEnqueue {
  /** A larger chunk would take more memory and save little, since the cost of its call is already small beside that of its jobs. */
  private static final int CHUNK_JOBS = 1000;
  private static final long CHUNK_BYTES = 1 << 20;

  private static final class Chunk {
    final List<Job> jobs = new ArrayList<>();
    final List<JobPut> puts = new ArrayList<>();
    /** A broker keeps no order between the numbered and the idempotent puts of a call, so a key must not have both. */
    final Map<String, Boolean> isNumberedByKey = new HashMap<>();
    long bytes;

    boolean accepts(Job job, JobPut put) {
      return put.isDelayed() || isNumberedByKey.getOrDefault(job.options.key, put.isNumbered()) == put.isNumbered();
    }

    void add(Job job, JobPut put) {
      jobs.add(job);
      puts.add(put);
      bytes += put.getBytes();
      if (job.options.key != null && !put.isDelayed()) {
        isNumberedByKey.put(job.options.key, put.isNumbered());
      }
    }
  }

  private final Tasks tasks;
  private final List<Failure> failures = new ArrayList<>();
  private Chunk filling = new Chunk();
  private Chunk inFlight = new Chunk();
  /** How many jobs are stored or among the failures. */
  private long settled;

  BulkEnqueue(Tasks tasks) {
    this.tasks = tasks;
  }

  long run(Iterable<Job> jobs) throws EnqueueManyException {
    RuntimeException inputError = null;
    try {
      for (Job job : jobs) {
        take(job);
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

  private void take(Job job) {
    Limits.require(job != null && job.task.tasks == tasks, "a job is null, or its task was defined by another Tasks");
    if (job.getName() != null || job.getTransaction() != null || tasks.isRecording()) {
      flush();
      if (failures.isEmpty()) {
        enqueueAlone(job);
        return;
      }
    }
    JobPut put = job.toPut();
    if (!filling.accepts(job, put)) {
      sendChunk();
    }
    filling.add(job, put);
    if (filling.jobs.size() == CHUNK_JOBS || filling.bytes >= CHUNK_BYTES) {
      sendChunk();
    }
  }

  private void enqueueAlone(Job job) {
    try {
      tasks.enqueue(job);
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

  private void awaitChunk() {
    JobSender.await(inFlight.puts);
    for (int index = 0; index < inFlight.jobs.size(); index++) {
      Job job = inFlight.jobs.get(index);
      try {
        job.setReceipt(inFlight.puts.get(index).await());
      } catch (HQueueException error) {
        failures.add(new Failure(settled, job, error));
      }
      settled++;
    }
    inFlight = new Chunk();
  }
}
