package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.io.Closeable;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import org.apache.thrift.TException;

/**
 * Reads stored messages, one partition after the other, without a subscription. After a failure it resumes after the last message, for
 * up to {@link HQueueBuilder#retryFor}; after an exception it can be called again. For one thread at a time.
 *
 * <p>Damaged messages are skipped, logged and {@link #getDamaged counted}. A scanner fails with {@code NOT_FOUND} if its queue is dropped.
 */
public abstract class MessageScanner implements Closeable {
  private static final Log LOG = new Log(MessageScanner.class);

  private final HQueue queue;
  /** The partitions that have not ended, the current one first. */
  private final TreeMap<Short, Scan> scans = new TreeMap<>();
  private final Deque<Message> buffered = new ArrayDeque<>();
  private Connection connection;
  /** The broker's scanner on that connection. While there is one, a batch has been requested from it. */
  private Integer scanner;
  /** Where the current partition continues; null before its first message. */
  private MessageID resume;
  /** The totals, and their values when the broker's scanner was opened. */
  private long expired;
  private long damaged;
  private long expiredBefore;
  private long damagedBefore;
  private Identity identity = Identity.UNKNOWN;
  private long requestedMs;
  private boolean closed;

  MessageScanner(HQueue queue, Map<Short, Scan> scans) {
    this.queue = queue;
    scans.forEach((partition, scan) -> this.scans.put(partition, scan.copy()));
  }

  /** Returns the next message, or null at the end. */
  public Message next() throws HQueueException {
    fill();
    return buffered.poll();
  }

  /** Returns the next messages, all of one partition, or an empty list at the end. */
  public List<Message> nextBatch() throws HQueueException {
    fill();
    List<Message> batch = new ArrayList<>(buffered);
    buffered.clear();
    return batch;
  }

  /** How many messages, of any topic, were skipped so far because they are damaged on the broker's disk. An upper bound. */
  public long getDamaged() {
    return damaged;
  }

  /** How many messages, of any topic, were skipped so far because they expired or were dropped by the size limit. An upper bound. */
  public long getExpired() {
    return expired;
  }

  @Override
  public void close() {
    closed = true;
    buffered.clear();
    try {
      if (scanner != null) {
        // Frees the broker's read-ahead sooner than its timeout would.
        connection.send("messageScannerClose", out -> out.i32(FieldIds.MESSAGE_SCANNER_CLOSE_ARGS_ID, scanner));
      }
    } catch (HQueueException error) {
      LOG.debug("cannot close a scanner of {}: {}", queue.name, error.getMessage());
    }
    disconnect();
  }

  private void fill() throws HQueueException {
    if (closed) {
      throw new HQueueException(Code.CLOSED, "the scanner has been closed");
    }
    long firstFailureMs = 0;
    for (int failures = 0; buffered.isEmpty() && !scans.isEmpty();) {
      try {
        read(scans.firstKey(), scans.firstEntry().getValue());
        failures = 0;
      } catch (HQueueException error) {
        // A broker closes a scanner that is not used for 60 s.
        boolean isGone = scanner != null && error.getCode() == Code.NOT_FOUND;
        boolean hasOldCredentials = error.getCode() == Code.UNAUTHENTICATED && connection != null && (connection.isReused || scanner != null);
        HQueueException failure = isGone || hasOldCredentials ? new HQueueException(Code.CONNECTION_LOST, error.getMessage(), error) : error;
        if (connection != null) {
          queue.brokers.failed(connection.address, error);
        }
        disconnect();
        firstFailureMs = failures == 0 ? Threads.nowMs() : firstFailureMs;
        if (!failure.isTransient() || Threads.nowMs() - firstFailureMs >= queue.retryForMs) {
          throw failure;
        }
        Threads.sleep(Threads.backoffMs(failures++));
      }
    }
  }

  /** Receives one batch and requests the next, so that the broker works while the application does. */
  private void read(short partition, Scan scan) throws HQueueException {
    queue.brokers.checkOpen();
    if (scanner == null) {
      open(partition, scan);
    }
    List<Message> batch = connection.receive("messageScannerGetList", in -> in.list(Message::read));
    connection.receive("messageScannerReport", in -> readReport(in, partition));
    if (Threads.nowMs() - requestedMs > Connection.IDLE_MS) {
      // These replies may have arrived long ago. If the connection is dead, this closes it and the next read reopens the scanner.
      connection.answersPing();
    }
    if (batch.isEmpty()) {
      endPartition();
      return;
    }
    buffered.addAll(batch);
    resume = buffered.getLast().getId().successor();
    try {
      request(scan);
    } catch (HQueueException error) {
      // The connection is closed now, so the next read fails and reopens the scanner.
      LOG.debug("cannot read ahead in {}: {}", queue.name, error.getMessage());
    }
  }

  private void open(short partition, Scan scan) throws HQueueException {
    connection = queue.brokers.take();
    Identity current = Identity.of(connection, queue.name);
    if (current.hasOtherQueueThan(identity)) {
      throw new HQueueException(Code.NOT_FOUND, "queue " + queue.name + " was dropped and created again during the scan");
    }
    identity = current.createdMs == null ? identity : current;
    Encoder.Fields range = out -> scan.filter.write(out, FieldIds.MESSAGE_SCAN_FILTER)
        .id(FieldIds.MESSAGE_SCAN_START_ID, resume == null ? scan.start : resume)
        .id(FieldIds.MESSAGE_SCAN_STOP_ID, scan.stop)
        .binaries(FieldIds.MESSAGE_SCAN_TOPICS, scan.topics);
    String method = scan.filter.method("messageScannerOpen");
    scanner = connection.call(method,
        out -> out.string(FieldIds.MESSAGE_SCANNER_OPEN_ARGS_QUEUE_NAME, queue.name)
            .i16(FieldIds.MESSAGE_SCANNER_OPEN_ARGS_PARTITION_ID, partition)
            .struct(FieldIds.MESSAGE_SCANNER_OPEN_ARGS_MESSAGE_SCAN, range),
        Decoder::i32);
    expiredBefore = expired;
    damagedBefore = damaged;
    request(scan);
  }

  private void request(Scan scan) throws HQueueException {
    requestedMs = Threads.nowMs();
    connection.send("messageScannerGetList",
        out -> out.i32(FieldIds.MESSAGE_SCANNER_GET_LIST_ARGS_ID, scanner)
            .i32(FieldIds.MESSAGE_SCANNER_GET_LIST_ARGS_NB_MESSAGES, scan.batchSize));
    connection.send("messageScannerReport", out -> out.i32(FieldIds.MESSAGE_SCANNER_REPORT_ARGS_ID, scanner));
  }

  private Void readReport(Decoder in, short partition) throws TException {
    long known = damaged;
    while (in.nextField()) {
      switch (in.field()) {
        case FieldIds.SCAN_REPORT_EXPIRED: expired = expiredBefore + in.i64(); break;
        case FieldIds.SCAN_REPORT_DAMAGED: damaged = damagedBefore + in.i64(); break;
        default: in.skip();
      }
    }
    if (damaged > known) {
      LOG.warn("skipped {} damaged messages in partition {} of {}", damaged - known, partition, queue.name);
    }
    return null;
  }

  private void endPartition() {
    scans.pollFirstEntry();
    resume = null;
    try {
      connection.call("messageScannerClose", out -> out.i32(FieldIds.MESSAGE_SCANNER_CLOSE_ARGS_ID, scanner), null);
    } catch (HQueueException error) {
      LOG.debug("cannot close a scanner of {}: {}", queue.name, error.getMessage());
    }
    queue.brokers.release(connection);
    connection = null;
    scanner = null;
  }

  private void disconnect() {
    if (connection != null) {
      connection.close();
    }
    connection = null;
    scanner = null;
  }
}
