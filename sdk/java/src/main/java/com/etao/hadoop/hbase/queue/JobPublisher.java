package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** Adds to the publisher what a job has beyond a message: it expires alone, can be withdrawn or moved, and creates its queue. Thread-safe. */
final class JobPublisher extends Publisher<JobPut> {
  /** Each change of partition sends one job alone, and a longer stay would spread the jobs less evenly. */
  private static final int BATCHES_PER_STAY = 8;
  /** Another job's frozen owner can silence the call that a job waits behind, and then its own. It must still have time for a repeat. */
  private static final long SHARING_MS = 3L * Silence.FIRST_PATIENCE_MS;

  private final JobSender sender;
  /** Carries the first tries of concurrent named enqueues. */
  private final Owner sharedByNames = new Owner("");
  private int stays;

  JobPublisher(JobSender sender, Routes routes) {
    super(sender.queue, routes, new Object());
    this.sender = sender;
  }

  /** Numbered jobs, named jobs and the others go in separate calls, so the order of a key holds only within each kind. */
  void submit(List<JobPut> puts) {
    guarded(() -> {
      int count = routes.count();
      Map<String, Lane> byMethod = new HashMap<>();
      short any = PutOptions.ANY_PARTITION;
      for (JobPut put : puts) {
        if (put.isNumbered()) {
          place(put, put.key == null ? PutOptions.ANY_PARTITION : HQueue.partitionOf(put.key, count));
          continue;
        }
        any = put.key == null && any == PutOptions.ANY_PARTITION ? routes.pick() : any;
        Batch<JobPut> batch = new Batch<>(put.key == null ? any : PutOptions.ANY_PARTITION, put.deadlineMs, 0);
        batch.add(put.message, put.bytes, put);
        append(byMethod.computeIfAbsent(put.options.method(), absent -> laneFor(put)), batch);
      }
    });
  }

  /** A lane for the requests of one enqueue that have no number. A configured broker forwards them. */
  private Lane laneFor(JobPut put) {
    long nowMs = Threads.nowMs();
    boolean shares = put.submitter != null && put.options.naming != null
        && Math.min(put.repeatForMs(), put.deadlineMs - nowMs) > SHARING_MS;
    Lane lane = new Lane();
    lane.dedicated = shares ? sharedByNames : new Owner("");
    return lane;
  }

  private void place(JobPut put, short partition) {
    Batch<JobPut> batch = add(partition, put.message, put.bytes, put, put.deadlineMs, 0);
    batch.deadlineMs = Math.max(batch.deadlineMs, put.deadlineMs);
    put.partition = batch.partition;
    put.publisher = this;
  }

  /** Concurrent callers gather behind the batch in flight, which takes less CPU than a call to each partition. */
  @Override
  short pick(JobPut put) {
    boolean gathers = put.submitter != null && sticky != null && routes.isUp(sticky.partition) && ++stays % BATCHES_PER_STAY != 0;
    return gathers ? sticky.partition : routes.pick();
  }

  @Override
  Encoder.Fields prepare(Batch<JobPut> batch) {
    long nowMs = Threads.nowMs();
    batch.removeIf(put -> !put.beginTry(nowMs, batch.mayBeStored) && !batch.mayBeStored);
    JobPut first = firstUnsettled(batch);
    if (first == null) {
      if (batch.rest != null && batch.wasUnanswered) {
        // A broker could take them for a repeat of this job, whose number they have.
        JobSender.fail(batch.rest.entries, batch.error);
      }
      return null;
    }
    return first.isNumbered() ? super.prepare(batch) : first.request(batch.partition);
  }

  private static JobPut firstUnsettled(Batch<JobPut> batch) {
    for (JobPut put : batch.entries) {
      if (!put.isSettled()) {
        return put;
      }
    }
    return null;
  }

  @Override
  void start(Attempt attempt) {
    Runnable call = () -> attempt.link.callAlone(new JobCall(attempt));
    List<JobPut> puts = attempt.batches.get(0).entries;
    // An interrupt of one caller must not affect the others, so a caller sends only its own job.
    if (attempt.batches.size() == 1 && puts.size() == 1 && puts.get(0).submitter == Thread.currentThread()) {
      puts.get(0).firstTry = call;
    } else {
      threads.execute(call);
    }
  }

  /** The call of an attempt, with the method and the patience that its jobs need. */
  private final class JobCall extends PublishCall {
    private final List<Batch<JobPut>> batches;

    JobCall(Attempt attempt) {
      super(queue.name, attempt.requests, attempt.batches, attempt.bytes, attempt::finish);
      batches = attempt.batches;
    }

    @Override
    int patienceMs() {
      long longestMs = JobSender.LEAST_PATIENCE_MS;
      for (Batch<JobPut> batch : batches) {
        JobPut put = firstUnsettled(batch);
        longestMs = Math.max(longestMs, put == null ? 0 : put.patienceMs(sender, batch.silences));
      }
      return (int) longestMs;
    }

    @Override
    Void make(Connection connection) throws HQueueException {
      PutOptions options = batches.get(0).entries.get(0).options;
      if (batches.size() == 1) {
        return connection.call(options.method(), options.arguments(queue.name, requests.get(0)), batches.get(0)::readResult);
      } else if (options.naming == null) {
        return super.make(connection);
      }
      return connection.call("publishNamedMany",
          out -> out.string(FieldIds.PUBLISH_NAMED_MANY_ARGS_QUEUE_NAME, queue.name)
              .structs(FieldIds.PUBLISH_NAMED_MANY_ARGS_REQUESTS, requests, request -> request)
              .structs(FieldIds.PUBLISH_NAMED_MANY_ARGS_NAMINGS, batches, batch -> batch.entries.get(0).options.naming::write),
          this::readOutcomes);
    }

    /** Wakes the callers of stored jobs outside the lock, so that their next jobs can join the next batch. Creates a missing queue. */
    @Override
    void end(HQueueException failure) {
      boolean isMissing = false;
      for (Batch<JobPut> batch : batches) {
        batch.error = failure == null ? batch.error : failure;
        isMissing |= batch.failedWith(Code.NOT_FOUND);
        for (int index = 0; batch.error == null && index < batch.size(); index++) {
          batch.entries.get(index).succeed(batch.sequence == 0 ? batch.result : batch.result.of(index));
        }
      }
      try {
        if (isMissing) {
          sender.locate(patienceMs());
        }
      } catch (HQueueException | RuntimeException | Error error) {
        batches.stream().filter(batch -> batch.failedWith(Code.NOT_FOUND)).forEach(batch -> batch.error = HQueueException.of(error));
      }
      super.end(null);
    }
  }

  @Override
  boolean recover(Lane lane, Batch<JobPut> batch) {
    // The queue may have been created again, with fewer partitions.
    boolean isRefused = batch.failedWith(Code.NOT_FOUND) || (batch.failedWith(Code.INVALID) && batch.partition != PutOptions.ANY_PARTITION);
    boolean isFirstRefusal = false;
    for (JobPut put : batch.entries) {
      put.endTry(batch.error);
      isFirstRefusal |= isRefused && !put.wasRefused;
      put.wasRefused |= isRefused;
    }
    return isFirstRefusal || (batch.failedWith(Code.INVALID) && halve(lane, batch));
  }

  @Override
  void resume(Lane lane) {
    lane.dedicated = lane.dedicated == sharedByNames ? new Owner("") : lane.dedicated;
    placeAgain(lane);
    super.resume(lane);
  }

  /** Moves the jobs without a key away from the partition for which this one is waiting. */
  void leaveSlowOwner(JobPut put) {
    guarded(() -> {
      routes.avoid(put.partition);
      placeAgain(lane(put.partition));
    });
  }

  /** Moves the jobs that are certainly not stored, if they have a better partition by now. */
  private void placeAgain(Lane lane) {
    sticky = null;
    int count = routes.count();
    short other = routes.pick();
    boolean holdsKeys = false;
    for (Batch<JobPut> batch : lane.batches) {
      if (batch.mayBeStored || lane.sent.contains(batch)) {
        // In another lane, a later job of the same key could overtake this batch.
        holdsKeys = true;
      } else if (batch.partition != PutOptions.ANY_PARTITION && batch.size() > 0) {
        boolean leaves = !routes.exists(batch.partition) || (!routes.isUp(batch.partition) && routes.isUp(other));
        move(batch, leaves ? other : batch.partition, count, holdsKeys);
      }
    }
  }

  private void move(Batch<JobPut> batch, short keyless, int count, boolean holdsKeys) {
    if (!batch.entries.get(0).isNumbered()) {
      batch.partition = keyless;
      return;
    }
    batch.removeIf(put -> {
      short target = put.key == null ? keyless : holdsKeys ? batch.partition : HQueue.partitionOf(put.key, count);
      if (target != batch.partition) {
        place(put, target);
      }
      return target != batch.partition;
    });
  }

  @Override
  boolean isOutage(HQueueException error) {
    return JobSender.isOutage(error);
  }

  /** {@link JobCall#end} has reported the jobs that are stored. */
  @Override
  void report(Batch<JobPut> batch, HQueueException error) {
    if (error != null) {
      JobSender.fail(batch.entries, error);
      routes.idle();
    }
  }
}
