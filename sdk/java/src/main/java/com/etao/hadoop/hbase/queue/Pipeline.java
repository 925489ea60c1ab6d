package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.util.ArrayList;
import java.util.Deque;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadFactory;
import java.util.function.BiConsumer;
import java.util.function.Predicate;
import org.apache.thrift.TException;
import org.apache.thrift.protocol.TMessage;
import org.apache.thrift.protocol.TProtocolException;

/** A connection with the puts of many queues in flight, which the broker answers in any order. One thread sends, and its own thread reads. */
final class Pipeline {
  /** A write takes no further calls beyond this size. */
  private static final long WRITE_BYTES = 256 << 10;
  private static final ThreadFactory THREADS = Threads.named("put-reader");

  private final Connection connection;
  private final int capacity;
  private final int timeoutMs;
  private final BiConsumer<PublishCall, HQueueException> onEnd;
  /** By sequence id, oldest first. Whoever removes a call ends it. */
  private final Map<Integer, PublishCall> inFlight = new LinkedHashMap<>();
  private final Silence silence = new Silence(this::giveUp);
  private int lastId;
  private Future<?> timer;
  private boolean retired;

  /** {@code onEnd} gets each call once, with its failure or null. It must not block. */
  Pipeline(Connection connection, int capacity, int timeoutMs, BiConsumer<PublishCall, HQueueException> onEnd) {
    this.connection = connection;
    this.capacity = Math.max(1, capacity);
    this.timeoutMs = timeoutMs;
    this.onEnd = onEnd;
    // Each call has its own deadline.
    connection.setTimeout(Integer.MAX_VALUE);
    THREADS.newThread(this::read).start();
  }

  String address() {
    return connection.address;
  }

  /** Only the sending thread may ask, because this reads from an idle connection. */
  boolean isUsable() {
    synchronized (this) {
      if (retired || !inFlight.isEmpty()) {
        return !retired;
      }
    }
    return !connection.isClosed() && connection.isAlive();
  }

  /** Removes as many calls as fit, and sends them in one write. Returns false if there is no room for any. */
  boolean send(Deque<PublishCall> calls) {
    List<Encoder.Fields> frames = new ArrayList<>();
    try {
      admit(calls, frames);
      if (!frames.isEmpty()) {
        connection.sendFrames(out -> {
          for (Encoder.Fields frame : frames) {
            out.frame(frame);
          }
        });
      }
    } catch (HQueueException error) {
      fail(call -> true, error);
    } catch (RuntimeException | Error error) {
      fail(call -> true, HQueueException.unexpected(error));
      throw error;
    }
    return !frames.isEmpty();
  }

  private synchronized void admit(Deque<PublishCall> calls, List<Encoder.Fields> frames) {
    long deadlineMs = Threads.nowMs() + timeoutMs;
    for (long bytes = 0; !retired && !calls.isEmpty() && inFlight.size() < capacity && bytes < WRITE_BYTES;) {
      PublishCall call = calls.remove();
      int id = ++lastId;
      call.deadlineMs = deadlineMs;
      if (inFlight.isEmpty()) {
        silence.restart(Silence.FIRST_PATIENCE_MS);
      }
      inFlight.put(id, call);
      Encoder.Fields arguments = call.arguments();
      frames.add(out -> out.callHeader(PublishCall.METHOD, id).body(arguments));
      bytes += call.bytes;
    }
    scheduleExpiry();
    notifyAll();
  }

  /** Takes no further calls, and closes the connection when those in flight have ended. */
  synchronized void retire() {
    retired = true;
    if (inFlight.isEmpty()) {
      connection.close();
      silence.stop();
      if (timer != null) {
        timer.cancel(false);
      }
      notifyAll();
    }
  }

  private void read() {
    try {
      while (awaitCalls()) {
        connection.receiveFrame(this::readReply);
      }
      retire();
    } catch (HQueueException | InterruptedException | RuntimeException | Error error) {
      fail(call -> true, HQueueException.of(error));
    }
  }

  private synchronized boolean awaitCalls() throws InterruptedException {
    while (inFlight.isEmpty() && !retired) {
      wait();
    }
    return !inFlight.isEmpty();
  }

  private Void readReply(Decoder in) throws TException {
    TMessage header = in.protocol().readMessageBegin();
    PublishCall call;
    HQueueException failure = null;
    // The call must not time out, and be retried, while its outcomes are being written.
    synchronized (this) {
      call = inFlight.get(header.seqid);
      if (call == null && retired) {
        return null;
      } else if (call == null) {
        throw new TProtocolException("the peer answered a call that is not in flight");
      }
      try {
        connection.readReply(header, in, PublishCall.METHOD, call::readOutcomes);
      } catch (HQueueException error) {
        failure = error;
        retired |= error.getCode() == Code.UNAUTHENTICATED;
      }
      inFlight.remove(header.seqid);
      silence.restart(inFlight.isEmpty() ? Silence.UNLIMITED : Silence.FIRST_PATIENCE_MS);
    }
    onEnd.accept(call, failure);
    return null;
  }

  private void scheduleExpiry() {
    if (timer == null && !inFlight.isEmpty()) {
      timer = Threads.after(firstDeadlineMs() - Threads.nowMs(), this::expire);
    }
  }

  private synchronized long firstDeadlineMs() {
    return inFlight.isEmpty() ? Long.MAX_VALUE : inFlight.values().iterator().next().deadlineMs;
  }

  private void expire() {
    if (firstDeadlineMs() <= Threads.nowMs()) {
      fail(call -> call.deadlineMs <= Threads.nowMs(), connection.timedOut(timeoutMs, null));
    }
    synchronized (this) {
      timer = null;
      scheduleExpiry();
    }
  }

  private void giveUp() {
    fail(call -> call.canBeRepeatedIn(0), connection.timedOut(Silence.FIRST_PATIENCE_MS, null));
  }

  /** Retires the pipeline, and fails some calls. The others can still get their replies. */
  private void fail(Predicate<PublishCall> isFailed, HQueueException error) {
    List<PublishCall> failed = new ArrayList<>();
    synchronized (this) {
      inFlight.values().removeIf(call -> isFailed.test(call) && failed.add(call));
      retire();
    }
    failed.forEach(call -> onEnd.accept(call, error));
  }
}
