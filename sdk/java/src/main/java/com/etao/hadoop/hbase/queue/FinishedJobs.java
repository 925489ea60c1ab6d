package com.etao.hadoop.hbase.queue;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import org.apache.thrift.TException;

/**
 * A TFinishedJobs: messages of one partition and epoch that were consumed, or a single one that failed. Immutable. Its ids are a sequence of runs:
 *
 * <pre>| timestamp: i64 | first sequence number: i16 | count: u16 |      big-endian</pre>
 */
final class FinishedJobs implements Encoder.Fields {
  /** The encoded sizes of a run, of the struct without runs, and of a failure's fields without the reason's text. */
  private static final int RUN_BYTES = 12;
  private static final int HEADER_BYTES = 24;
  private static final int FAILURE_BYTES = 21;
  /** A failure with its reason takes about as much room as this many ids. */
  private static final int FAILURE_WEIGHT = 25;
  /** This is enough to recognize the error in a dead letter. */
  private static final int MAX_REASON_BYTES = 256;

  /** Why a message failed. */
  static final class Failure {
    /** A TPushFailure. */
    final int kind;
    final int attempt;
    final byte[] reason;

    Failure(int kind, int attempt, String reason) {
      this.kind = kind;
      this.attempt = attempt;
      this.reason = Reasons.fit(reason, MAX_REASON_BYTES).getBytes(UTF_8);
    }
  }

  final short partition;
  final long epoch;
  final byte[] runs;
  /** What it counts towards the limit of a list. */
  final int weight;
  /** Null if the messages were consumed. */
  final Failure failure;

  private FinishedJobs(short partition, long epoch, byte[] runs, int weight, Failure failure) {
    this.partition = partition;
    this.epoch = epoch;
    this.runs = runs;
    this.weight = weight;
    this.failure = failure;
  }

  static FinishedJobs consumed(short partition, long epoch, MessageID... ids) {
    return new FinishedJobs(partition, epoch, encodeRuns(ids), ids.length, null);
  }

  static FinishedJobs failed(short partition, long epoch, MessageID id, Failure failure) {
    return new FinishedJobs(partition, epoch, encodeRuns(id), FAILURE_WEIGHT, failure);
  }

  /** Joins the consumed messages of one partition and epoch. */
  static FinishedJobs join(List<FinishedJobs> parts) {
    ByteBuffer runs = ByteBuffer.allocate(parts.stream().mapToInt(part -> part.runs.length).sum());
    int weight = 0;
    for (FinishedJobs part : parts) {
      runs.put(part.runs);
      weight += part.weight;
    }
    FinishedJobs first = parts.get(0);
    return new FinishedJobs(first.partition, first.epoch, runs.array(), weight, null);
  }

  private static byte[] encodeRuns(MessageID... ids) {
    ByteBuffer runs = ByteBuffer.allocate(ids.length * RUN_BYTES);
    int start = 0;
    for (int end = 1; end <= ids.length; end++) {
      if (end == ids.length || !areConsecutive(ids[end - 1], ids[end])) {
        runs.putLong(ids[start].getTimestamp());
        runs.putShort(ids[start].getSequenceID());
        runs.putShort((short) (end - start));
        start = end;
      }
    }
    return runs.hasRemaining() ? Arrays.copyOf(runs.array(), runs.position()) : runs.array();
  }

  private static boolean areConsecutive(MessageID first, MessageID second) {
    return second.getTimestamp() == first.getTimestamp() && second.getSequenceID() == first.getSequenceID() + 1;
  }

  List<String> jobIds() {
    List<String> ids = new ArrayList<>();
    for (ByteBuffer rest = ByteBuffer.wrap(runs); rest.hasRemaining();) {
      long timestamp = rest.getLong();
      int first = rest.getShort();
      int end = first + Short.toUnsignedInt(rest.getShort());
      for (int sequence = first; sequence < end; sequence++) {
        ids.add(JobIds.ofStored(partition, new MessageID(timestamp, (short) sequence)));
      }
    }
    return ids;
  }

  int encodedBytes() {
    return HEADER_BYTES + runs.length + (failure == null ? 0 : FAILURE_BYTES + failure.reason.length);
  }

  @Override
  public void write(Encoder out) throws TException {
    out.i16(FieldIds.FINISHED_JOBS_PARTITION_ID, partition)
        .i64(FieldIds.FINISHED_JOBS_EPOCH, epoch)
        .binary(FieldIds.FINISHED_JOBS_RUNS, runs);
    if (failure != null) {
      out.i32(FieldIds.FINISHED_JOBS_FAILURE, failure.kind)
          .i32(FieldIds.FINISHED_JOBS_ATTEMPT, failure.attempt)
          .binary(FieldIds.FINISHED_JOBS_REASON, failure.reason);
    }
  }
}
