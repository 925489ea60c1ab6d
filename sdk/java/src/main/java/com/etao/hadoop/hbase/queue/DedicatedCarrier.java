package com.etao.hadoop.hbase.queue;

import java.util.concurrent.Executor;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;

/** A connection with a single stream. One thread reads pushes, and another writes results and heartbeats. */
final class DedicatedCarrier implements Carrier {
  private final Connection connection;
  private final Executor threads;
  /** The first reason for which the stream has ended. */
  private final AtomicReference<HQueueException> end = new AtomicReference<>();
  private int heartbeatMs;

  DedicatedCarrier(Connection connection, Executor threads) {
    this.connection = connection;
    this.threads = threads;
  }

  @Override
  public <T> T call(String method, Encoder.Fields arguments, Decoder.Value<T> result) throws HQueueException {
    return connection.call(method, arguments, result);
  }

  @Override
  public Identity identify(String queue) throws HQueueException {
    return connection.verified == null ? Identity.of(connection, queue) : connection.verified;
  }

  @Override
  public void setTimeout(long ms) {
    connection.setTimeout(ms);
  }

  @Override
  public void beginStream(int intervalMs) {
    heartbeatMs = intervalMs;
    connection.setTimeout((long) SILENT_HEARTBEATS * intervalMs);
  }

  @Override
  public void serve(Replies replies, Decoder.Value<HQueueException> receiver, Consumer<HQueueException> onEnd) {
    threads.execute(() -> write(replies));
    threads.execute(() -> onEnd.accept(read(receiver)));
  }

  private HQueueException read(Decoder.Value<HQueueException> receiver) {
    try {
      HQueueException farewell = null;
      while (farewell == null) {
        farewell = connection.receiveFrame(receiver);
      }
      return farewell;
    } catch (HQueueException | RuntimeException | Error error) {
      end.compareAndSet(null, HQueueException.of(error));
      return end.get();
    }
  }

  private void write(Replies replies) {
    try {
      while (!connection.isClosed()) {
        replies.await(Carrier.pauseMs(heartbeatMs));
        connection.send(null, replies.nextFrame());
      }
    } catch (HQueueException | InterruptedException | RuntimeException | Error error) {
      end.compareAndSet(null, HQueueException.of(error));
    } finally {
      close();
    }
  }

  @Override
  public boolean giveUp(HQueueException error) {
    close();
    return false;
  }

  @Override
  public void close() {
    connection.close();
  }
}
