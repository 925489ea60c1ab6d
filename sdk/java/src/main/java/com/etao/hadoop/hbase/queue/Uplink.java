package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.Iterator;
import java.util.List;
import java.util.concurrent.Executor;
import java.util.concurrent.ThreadFactory;

/** Carries the calls of a client's producers to the configured brokers, or to one learned owner. Thread-safe. */
final class Uplink implements AutoCloseable {
  /** A larger call gains nothing from sharing a write, and would delay the calls of other queues. */
  private static final long MAX_SHARED_BYTES = 1 << 20;
  /** How long an unused pipeline is kept. */
  private static final long KEEP_MS = 60_000;
  private static final ThreadFactory THREADS = Threads.named("put-writer");

  final Brokers brokers;
  private final Executor threads;
  /** Bounded by the number of calls that each producer may have in flight. */
  private final List<PublishCall> waiting = new ArrayList<>();
  private boolean hasWriter;
  private boolean closed;

  Uplink(Brokers brokers, Executor threads) {
    this.brokers = brokers;
    this.threads = threads;
  }

  boolean canShare(long bytes) {
    return bytes <= MAX_SHARED_BYTES;
  }

  /** Makes the call on this thread, on a connection that carries nothing else meanwhile. */
  void callAlone(PublishCall call) {
    HQueueException failure = null;
    try {
      brokers.tryInTurn(false, call.patienceMs(), call::make, none -> call.sessionError());
    } catch (HQueueException | RuntimeException | Error error) {
      failure = HQueueException.of(error);
    }
    call.end(failure);
  }

  /** Queues the call for the shared connection. Ending it must not block. */
  synchronized void share(PublishCall call) {
    if (!hasWriter) {
      THREADS.newThread(this::write).start();
      hasWriter = true;
    }
    waiting.add(call);
    notifyAll();
  }

  private void write() {
    List<Pipeline> pipelines = new ArrayList<>();
    Deque<PublishCall> calls = new ArrayDeque<>();
    while (!calls.isEmpty() || takeWaiting(calls)) {
      try {
        if (!sendOnAny(pipelines, calls)) {
          sendOnNew(pipelines, calls);
        }
      } catch (HQueueException | RuntimeException | Error error) {
        calls.forEach(call -> call.end(HQueueException.of(error)));
        calls.clear();
      }
    }
    pipelines.forEach(Pipeline::retire);
  }

  /** Returns false if the writer should end. */
  private synchronized boolean takeWaiting(Deque<PublishCall> calls) {
    try {
      Threads.await(this, () -> closed || !waiting.isEmpty(), Threads.nowMs() + KEEP_MS);
    } catch (InterruptedException error) {
      Thread.currentThread().interrupt();
    }
    hasWriter = calls.addAll(waiting);
    waiting.clear();
    return hasWriter;
  }

  /** There is more than one pipeline only after the first has been full, for example of the calls of stalled queues. */
  private boolean sendOnAny(List<Pipeline> pipelines, Deque<PublishCall> calls) {
    for (Iterator<Pipeline> rest = pipelines.iterator(); rest.hasNext();) {
      Pipeline pipeline = rest.next();
      if (!brokers.isInUse(pipeline.address()) || !pipeline.isUsable()) {
        pipeline.retire();
        rest.remove();
      } else if (pipeline.send(calls)) {
        return true;
      }
    }
    return false;
  }

  private void sendOnNew(List<Pipeline> pipelines, Deque<PublishCall> calls) throws HQueueException {
    Connection connection = brokers.take();
    try {
      int capacity = connection.withPatience(calls.getFirst().patienceMs(), same -> same.call("reorderReplies", out -> { }, Decoder::i32));
      Pipeline pipeline = new Pipeline(connection, capacity, brokers.dialer.timeoutMs, (call, error) -> ended(connection.address, call, error));
      pipelines.add(pipeline);
      pipeline.send(calls);
    } catch (HQueueException error) {
      brokers.failed(connection.address, error);
      brokers.release(connection);
      if (error.isTransient()) {
        throw new HQueueException(Code.UNREACHABLE, error.getMessage(), error);
      }
      // A call of its own reconnects with the current credentials, or reports the refusal.
      calls.forEach(this::startAlone);
      calls.clear();
    } catch (RuntimeException | Error error) {
      connection.close();
      throw error;
    }
  }

  private void ended(String address, PublishCall call, HQueueException failure) {
    HQueueException error = failure == null ? call.sessionError() : failure;
    if (error != null) {
      brokers.failed(address, error);
    }
    if (failure != null && failure.rejectsCredentials()) {
      // The credentials may have been replaced since the pipeline was opened.
      startAlone(call);
    } else {
      call.end(failure);
    }
  }

  private void startAlone(PublishCall call) {
    try {
      threads.execute(() -> callAlone(call));
    } catch (RuntimeException | Error error) {
      call.end(HQueueException.unexpected(error));
    }
  }

  /** The calls in flight still get their replies. */
  @Override
  public synchronized void close() {
    closed = true;
    brokers.close();
    notifyAll();
  }
}
