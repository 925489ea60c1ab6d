package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * Sends some jobs, one call at a time, until each is settled. A request that may be stored is repeated unchanged. The jobs of any other are
 * placed again for each try, which lets them move to another partition or into a smaller batch.
 */
final class Shipment {
  /** Well below the limit of a request. A larger job is sent alone. */
  private static final long CALL_BYTES = 2 << 20;

  private final JobSender sender;
  private final Placement placement;
  private final Numbering numbering;
  private final List<JobPut> puts;
  private final boolean stopsAtFailure;
  /** The requests of the current try. It stays empty until there is a connection. */
  private final List<JobRequest> requests = new ArrayList<>();
  /** The current try's error that calls for a pause, or null. */
  private HQueueException outage;
  /** Set while the queue has to be created. */
  private HQueueException missing;
  private boolean hasTriedToCreate;
  private boolean lacksPublishMany;
  private int failures;
  private int silences;

  /** The puts are in the order of their deadlines. */
  Shipment(JobSender sender, Numbering numbering, List<JobPut> puts, boolean stopsAtFailure) {
    this.sender = sender;
    this.numbering = numbering;
    this.puts = new ArrayList<>(puts);
    this.stopsAtFailure = stopsAtFailure;
    placement = sender.placement;
  }

  void run(Runnable afterFirstTry) {
    try {
      try {
        attempt();
      } finally {
        afterFirstTry.run();
      }
      while (awaitNextTry()) {
        attempt();
      }
    } catch (RuntimeException | Error error) {
      JobSender.fail(puts, HQueueException.unexpected(error));
    }
  }

  private void attempt() {
    requests.clear();
    outage = null;
    int patienceMs = sender.patienceMs(silences, leftMs());
    boolean blamesPartitions = true;
    try {
      if (missing != null) {
        hasTriedToCreate = true;
        sender.createQueue(missing, patienceMs);
        missing = null;
      }
      sender.queue.brokers.tryInTurn(false, patienceMs, this::exchange, none -> PublishRequest.sessionError(requests));
    } catch (HQueueException error) {
      if (requests.isEmpty()) {
        retryOrFail(puts, error);
      }
      for (JobRequest request : requests) {
        request.error = error;
        // A call for several partitions does not show which of them is down.
        blamesPartitions &= request.partition == requests.get(0).partition;
      }
    }
    for (JobRequest request : requests) {
      if (request.error == null) {
        succeeded(request);
      } else {
        placement.failed(blamesPartitions ? request.partition : PutOptions.ANY_PARTITION, request.error);
        failed(request, request.error);
      }
    }
  }

  private Void exchange(Connection connection) throws HQueueException {
    if (requests.isEmpty()) {
      lookUp(connection);
      plan();
    }
    String queue = sender.queue.name;
    if (requests.size() == 1) {
      JobRequest only = requests.get(0);
      connection.call("publish",
          out -> out.string(FieldIds.PUBLISH_ARGS_QUEUE_NAME, queue).struct(FieldIds.PUBLISH_ARGS_REQUEST, only::write),
          only::readResult);
    } else if (!requests.isEmpty()) {
      connection.call(PublishCall.METHOD,
          out -> out.string(FieldIds.PUBLISH_MANY_ARGS_QUEUE_NAME, queue).structs(FieldIds.PUBLISH_MANY_ARGS_REQUESTS, requests, each -> each::write),
          in -> PublishRequest.readOutcomes(in, requests));
    }
    return null;
  }

  private void lookUp(Connection connection) throws HQueueException {
    boolean placesKeys = false;
    boolean placesOthers = false;
    for (JobPut put : puts) {
      placesKeys |= put.repeat == null && put.key != null && put.isNumbered();
      placesOthers |= put.repeat == null && put.key == null;
    }
    try {
      if ((placesKeys || placesOthers) && placement.needsLookup(placesKeys)) {
        placement.setOwners(Brokers.owners(connection, sender.queue.name));
      }
    } catch (HQueueException error) {
      // A broker that cannot read its metadata may still store jobs.
      if (placement.count() == 0 || connection.isClosed() || !error.isRetryable()) {
        throw error;
      }
    }
  }

  /** Makes the requests of a try. A partition gets at most one batch, so that a retry cannot be overtaken. */
  private void plan() {
    Map<Short, JobRequest> batches = new HashMap<>();
    for (JobPut put : puts) {
      if (put.repeat != null && put.isNumbered()) {
        batches.put(put.repeat.partition, put.repeat);
      }
    }
    Set<JobRequest> planned = new LinkedHashSet<>();
    int count = placement.count();
    short picked = PutOptions.ANY_PARTITION;
    long bytes = 0;
    for (JobPut put : puts) {
      bytes += put.bytes;
      if (!planned.isEmpty() && (bytes > CALL_BYTES || lacksPublishMany)) {
        break;
      }
      JobRequest request;
      if (put.repeat != null) {
        request = put.beginTry() ? put.repeat : null;
      } else if (put.key != null) {
        request = place(put, put.isNumbered() ? HQueue.partitionOf(put.key, count) : PutOptions.ANY_PARTITION, batches);
      } else {
        picked = picked == PutOptions.ANY_PARTITION ? placement.pick() : picked;
        request = place(put, picked, batches);
      }
      if (request != null) {
        planned.add(request);
      }
    }
    requests.addAll(planned);
  }

  /** Returns the put's request, or null if it is not part of this try. */
  private JobRequest place(JobPut put, short partition, Map<Short, JobRequest> batches) {
    JobRequest batch = put.isNumbered() ? batches.get(partition) : null;
    if ((batch != null && !batch.hasRoom()) || !put.beginTry()) {
      return null;
    } else if (batch != null) {
      batch.puts.add(put);
      return batch;
    }
    JobRequest request = new JobRequest(put, partition, numbering);
    if (put.isNumbered()) {
      batches.put(partition, request);
    }
    return request;
  }

  private void succeeded(JobRequest request) {
    placement.succeeded(request.result);
    for (int index = 0; index < request.puts.size(); index++) {
      request.puts.get(index).succeed(request.first.isNumbered() ? request.result.of(index) : request.result);
    }
  }

  private void failed(JobRequest request, HQueueException error) {
    for (JobPut put : request.puts) {
      put.endTry(error);
      if (error.mayHaveTakenEffect()) {
        put.repeat = request;
      }
    }
    Code code = error.getCode();
    boolean isRefused = !request.mayBeStored() && (code == Code.INVALID || code == Code.TOO_LARGE || code == Code.NO_SPACE);
    if (code == Code.UNSUPPORTED && requests.size() > 1) {
      lacksPublishMany = true;
    } else if (isRefused && request.puts.size() > 1) {
      // Only the broker knows its limits. Halving saves the jobs that are not at fault.
      for (JobPut put : request.puts) {
        put.maxBatchSize = request.puts.size() / 2;
      }
    } else if (isRefused && code == Code.INVALID && request.partition != PutOptions.ANY_PARTITION && !request.first.wasRefusedAlone) {
      // The queue may have been created again with fewer partitions.
      request.first.wasRefusedAlone = true;
    } else {
      retryOrFail(request.puts, error);
    }
  }

  private void retryOrFail(List<JobPut> affected, HQueueException error) {
    if (error.getCode() == Code.NOT_FOUND && !hasTriedToCreate) {
      missing = error;
    } else if (!JobSender.isOutage(error)) {
      JobSender.fail(affected, error);
    } else if (outage == null) {
      outage = error;
    }
  }

  /** Returns false if every put is settled. */
  private boolean awaitNextTry() {
    if (outage != null) {
      silences += outage.isTimeout() ? 1 : 0;
      long nowMs = Threads.nowMs();
      for (JobPut put : puts) {
        if (nowMs >= put.deadlineMs) {
          put.fail(outage);
        }
      }
      pause();
    }
    removeSettled();
    return !puts.isEmpty();
  }

  private void pause() {
    removeSettled();
    try {
      if (!puts.isEmpty()) {
        Threads.sleep(Math.min(leftMs(), Threads.backoffMs(failures++)));
      }
    } catch (HQueueException interrupted) {
      JobSender.fail(puts, outage);
    }
  }

  /** It first fails the puts that are no longer safe to send. */
  private void removeSettled() {
    boolean isStopped = false;
    for (JobPut put : puts) {
      if (put.repeat != null && !put.isSettled() && Threads.nowMs() >= put.repeat.repeatUntilMs) {
        put.fail(put.repeat.error);
      } else if (isStopped && !put.isSettled()) {
        put.skip();
      }
      isStopped |= stopsAtFailure && put.hasFailed();
    }
    puts.removeIf(JobPut::isSettled);
  }

  private long leftMs() {
    return Math.max(0, puts.get(0).deadlineMs - Threads.nowMs());
  }
}
