package com.etao.hadoop.hbase.queue;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.thrift.TException;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Messages of one partition that a broker has pushed, and the answer to them. */
final class Push {
  private static final Logger LOG = LoggerFactory.getLogger(Push.class);
  static final Log FINAL_FAILURES = new Log(Push.class);
  static final String FAILED_FOR_GOOD = "a job of task {} has failed for good on partition {}, id {}: job {}: {}";
  /** The values of TPushFailure. */
  private static final int FAILED = 1;
  private static final int BUSY = 2;
  private static final int REJECTED = 3;
  private static final int MAX_REASON_BYTES = 1024;
  /** Keeps the retry of a hung job from spinning, and lets another process get it soon. */
  private static final int HUNG_RETRY_AFTER_MS = 1000;
  /** Jobs that are quicker than this share a result, because sending one would cost more than running them. */
  private static final long PARTIAL_RESULT_NANOS = 1_000_000;

  final Replies stream;
  long id;
  short partition;
  /** Unless it is 0, the broker asks the worker to remember the results. */
  long epoch;
  List<Message> messages = Collections.emptyList();
  final JobState job = new JobState();
  /** When it arrived, and later when it got a thread. */
  long sinceMs = Threads.nowMs();
  volatile int consumed;
  /** How many of the consumed messages an earlier result has acknowledged. */
  int reported;
  /** When it started, or its listener's thread last sent a partial result. */
  long reportedNanos;
  /** Its listener takes all messages at once. */
  boolean isBatch;
  boolean runsTasks;
  boolean isStarted;
  boolean isSlow;
  boolean isGivenBack;
  boolean isAnswered;
  /** The messages from here on were given back. */
  private volatile int end;
  private String ordering = "";
  private Set<Object> claims;
  /** Null until it is hung. Then the message that it still holds up, if any, and the attempt of this run. */
  private Map<MessageID, Integer> hungAttempts;
  /** Applies if a message is left, so a push that is never run is answered busy. */
  private int failure = BUSY;
  private String reason;
  private String trace;
  private Integer retryAfterMs;

  /** A push without messages. */
  Push(Replies stream) {
    this.stream = stream;
  }

  static Push read(Decoder in, Replies stream) throws TException {
    Push push = new Push(stream);
    int attempt = 1;
    while (in.nextField()) {
      switch (in.field()) {
        case FieldIds.PUSH_PUSH_ID: push.id = in.i64(); break;
        case FieldIds.PUSH_PARTITION_ID: push.partition = in.i16(); break;
        case FieldIds.PUSH_ATTEMPT: attempt = in.i32(); break;
        case FieldIds.PUSH_ORDERING: push.ordering = in.string(); break;
        case FieldIds.PUSH_MESSAGES: push.messages = in.list(Message::read); break;
        case FieldIds.PUSH_LAST_ATTEMPT: push.job.isLastAttempt = in.bool(); break;
        case FieldIds.PUSH_EPOCH: push.epoch = in.i64(); break;
        case FieldIds.PUSH_MAY_HAVE_RUN: push.job.mayHaveRun = in.bool(); break;
        default: in.skip();
      }
    }
    if (!push.messages.isEmpty()) {
      push.messages.get(0).setAttempt(attempt);
    }
    push.messages.forEach(message -> message.setJob(push.job));
    push.end = push.messages.size();
    return push;
  }

  /** The messages that the next result is about. */
  List<Message> held() {
    return messages.subList(reported, end);
  }

  /** The message that its listener is running, or the first of a batch. */
  Message current() {
    return messages.get(Math.min(consumed, end - 1));
  }

  String currentTask() {
    return new String(current().getTopic(), UTF_8);
  }

  boolean isConsumed() {
    return consumed == end;
  }

  boolean isOrphan() {
    return id < 0;
  }

  /** Whether the broker that sent it is waiting for its result. */
  boolean isAwaited() {
    return !isOrphan() && !job.isAbandoned;
  }

  boolean mustStop() {
    return job.isAbandoned || job.isStopping;
  }

  /**
   * Gives back the unconsumed messages if the worker may have lost them. The listener's thread calls this before each message, because it may
   * wake from a freeze before the stream's threads do.
   */
  boolean checkLease() {
    if (!stream.lease.isValid()) {
      isGivenBack = true;
      return false;
    }
    return true;
  }

  /** Counts the current message as consumed. Returns whether there is another, which then counts as started. */
  synchronized boolean advance() {
    return ++consumed < end;
  }

  synchronized void dropUnstarted() {
    if (!isBatch) {
      end = Math.min(end, consumed + 1);
      claims = null;
    }
  }

  /** Keeps only the running message, and tells the broker. */
  void split() {
    isSlow = true;
    if (!isBatch && end - reported > 1) {
      dropUnstarted();
      reportUpTo(end - 1);
    }
  }

  boolean isPartialResultDue() {
    return epoch != 0 && System.nanoTime() - reportedNanos >= PARTIAL_RESULT_NANOS;
  }

  /** Acknowledges the consumed messages, and keeps the others. The listener's thread calls this between two messages. */
  void sendPartialResult() {
    if (isAwaited() && consumed > reported) {
      reportUpTo(consumed);
    }
    reportedNanos = System.nanoTime();
  }

  private void reportUpTo(int index) {
    stream.remember(consumedUpTo(index));
    stream.report(keeping(id, index - reported, end - index));
    reported = index;
    // As soon as the broker has the result, it may push the next messages of the finished keys.
    claims = null;
  }

  private List<FinishedJobs> consumedUpTo(int index) {
    if (epoch == 0 || index == reported) {
      return Collections.emptyList();
    }
    MessageID[] ids = new MessageID[index - reported];
    for (int offset = 0; offset < ids.length; offset++) {
      ids[offset] = messages.get(reported + offset).getId();
    }
    return Collections.singletonList(FinishedJobs.consumed(partition, epoch, ids));
  }

  /** What a worker has to remember of the {@link #result}. */
  List<FinishedJobs> finishedJobs() {
    if (epoch == 0 || job.isAbandoned) {
      return Collections.emptyList();
    } else if (failure == BUSY) {
      return consumedUpTo(consumed);
    }
    List<FinishedJobs> results = new ArrayList<>(consumedUpTo(consumed));
    Message failed = messages.get(consumed);
    results.add(FinishedJobs.failed(partition, epoch, failed.getId(), new FinishedJobs.Failure(failure, failed.getAttempt(), reason)));
    return results;
  }

  /** From now on it holds up only its running message. A batch of several holds up none, so that the broker can split it. */
  void noteHung() {
    Message message = current();
    hungAttempts = isBatch && messages.size() > 1 ? Collections.emptyMap() : Collections.singletonMap(message.getId(), message.getAttempt());
  }

  /** Whether another push of its partition is hung, and this one is a later attempt at that message. */
  boolean retriesHung(Push other) {
    Message first = messages.get(0);
    return other.hungAttempts != null && first.getAttempt() > other.hungAttempts.getOrDefault(first.getId(), Integer.MAX_VALUE);
  }

  /** Whether this push and another one of its partition must not run at the same time. */
  boolean conflictsWith(Push other) {
    if (other.hungAttempts != null) {
      return messages.stream().map(Message::getId).anyMatch(other.hungAttempts::containsKey);
    }
    boolean allowsParallel = ordering.equals(other.ordering) && (ordering.equals("key") || ordering.equals("none"));
    return !allowsParallel || !Collections.disjoint(other.claims(), claims());
  }

  /** The keys or, without ordering, the ids. */
  private Set<Object> claims() {
    if (claims == null) {
      claims = new HashSet<>();
      for (Message message : held()) {
        byte[] key = message.getKey();
        claims.add(ordering.equals("none") ? message.getId() : key == null ? null : ByteBuffer.wrap(key));
      }
    }
    return claims;
  }

  /** Costs the first message an attempt although no listener has run, unless the worker is retiring, so that the next process can run it. */
  void declineRetryOfHung(boolean isRetiring) {
    reason = "an earlier run of this job was given up and has not returned";
    if (isRetiring) {
      retryAfterMs = HUNG_RETRY_AFTER_MS;
      return;
    }
    failure = FAILED;
    if (job.isLastAttempt) {
      FINAL_FAILURES.error(FAILED_FOR_GOOD, currentTask(), partition, current().getId(), current().jobId(), reason);
    }
  }

  /** Records why the first unconsumed message failed. */
  void fail(Throwable error) {
    failure = error instanceof BusyException ? BUSY : error instanceof RejectException ? REJECTED : FAILED;
    retryAfterMs = failure == BUSY ? ((BusyException) error).retryAfterMs : null;
    reason = error.getClass().getName();
    trace = null;
    try {
      String text = String.valueOf(failure == FAILED ? error.toString() : error.getMessage());
      reason = Reasons.fit(failure == BUSY ? text : Reasons.withCauses(text, error), MAX_REASON_BYTES);
      trace = failure == BUSY ? null : StackTrace.of(error);
      if (failure != BUSY && !(job.isAbandoned && error instanceof InterruptedException)) {
        logFailure(error);
      }
    } catch (RuntimeException | Error unprintable) {
      // The push must be answered anyway, with as much as could be read of the error.
    }
  }

  private void logFailure(Throwable error) {
    Message failed = messages.get(consumed);
    if (runsTasks && !job.isAbandoned && (failure == REJECTED || job.isLastAttempt)) {
      FINAL_FAILURES.errorOnThisThread(FAILED_FOR_GOOD, currentTask(), partition, failed.getId(), failed.jobId(), reason, error);
    } else {
      LOG.warn("the listener failed on partition {}, id {} (job {})", partition, failed.getId(), failed.jobId(), error);
    }
  }

  /** A TPushResult that gives back the messages after the consumed and the kept ones. */
  static Encoder.Fields keeping(long id, int consumed, int kept) {
    return out -> out.i64(FieldIds.PUSH_RESULT_PUSH_ID, id)
        .i32(FieldIds.PUSH_RESULT_CONSUMED, consumed)
        .i32(FieldIds.PUSH_RESULT_KEPT, kept);
  }

  /** The TPushResult as of now. It does not keep the messages alive. */
  Encoder.Fields result() {
    long pushId = id;
    int count = consumed - reported;
    if (isGivenBack) {
      return keeping(pushId, count, 0);
    } else if (count == end - reported) {
      return out -> out.i64(FieldIds.PUSH_RESULT_PUSH_ID, pushId).i32(FieldIds.PUSH_RESULT_CONSUMED, count);
    }
    int outcome = failure;
    String text = reason;
    String stackTrace = trace;
    Integer delayMs = retryAfterMs;
    return out -> {
      out.i64(FieldIds.PUSH_RESULT_PUSH_ID, pushId)
          .i32(FieldIds.PUSH_RESULT_CONSUMED, count)
          .i32(FieldIds.PUSH_RESULT_FAILURE, outcome)
          .string(FieldIds.PUSH_RESULT_REASON, text)
          .string(FieldIds.PUSH_RESULT_TRACE, stackTrace);
      if (delayMs != null) {
        out.i64(FieldIds.PUSH_RESULT_RETRY_AFTER_MS, delayMs);
      }
    };
  }
}
