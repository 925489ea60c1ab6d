package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Consumer;
import org.apache.thrift.TException;

/** One subscriber's part of a shared connection. It has no thread of its own. Its monitor keeps the frames and the end in order. */
final class Channel implements Carrier, Multiplexer.Endpoint {
  private final Multiplexer shared;
  /** Whether the connection was opened for an earlier channel. */
  private final boolean isReused;
  private final CompletableFuture<HQueueException> ended = new CompletableFuture<>();
  /** The frames that arrive between the attach and {@link #serve}. The broker's window bounds them. */
  private final List<Decoder> early = new ArrayList<>();
  /** Reads the next frame, and returns why the channel ends or else null. */
  private Decoder.Value<HQueueException> receiver = this::keep;
  private volatile Replies replies = new Replies();
  private long timeoutMs;

  Channel(Multiplexer shared, boolean isReused) {
    this.shared = shared;
    this.isReused = isReused;
  }

  /** After a failure, the caller must {@link #giveUp}. */
  @Override
  public <T> T call(String method, Encoder.Fields arguments, Decoder.Value<T> result) throws HQueueException {
    CompletableFuture<T> reply = new CompletableFuture<>();
    ended.thenAccept(reply::completeExceptionally);
    synchronized (this) {
      receiver = in -> {
        receiver = this::keep;
        try {
          reply.complete(shared.connection.readReply(in.protocol().readMessageBegin(), in, method, result));
          return null;
        } catch (HQueueException error) {
          return error;
        }
      };
    }
    shared.send(this, out -> out.callHeader(method, 0).body(arguments));
    try {
      return reply.get(timeoutMs, TimeUnit.MILLISECONDS);
    } catch (ExecutionException error) {
      // The failure may be that of many channels, and each caller needs its own stack trace.
      throw HQueueException.of(error.getCause()).withMessage(error.getCause().getMessage());
    } catch (TimeoutException error) {
      throw shared.connection.timedOut(timeoutMs, error);
    } catch (InterruptedException error) {
      throw HQueueException.interrupted(error);
    }
  }

  private HQueueException keep(Decoder frame) throws TException {
    early.add(frame.copyRest());
    return null;
  }

  @Override
  public Identity identify(String queue) throws HQueueException {
    return Identity.of(this, queue);
  }

  @Override
  public void setTimeout(long ms) {
    timeoutMs = ms;
  }

  @Override
  public void beginStream(int heartbeatMs) {
    shared.beginStream(this, heartbeatMs);
  }

  @Override
  public synchronized void serve(Replies source, Decoder.Value<HQueueException> frames, Consumer<HQueueException> onEnd) {
    replies = source;
    source.whenDue(() -> shared.markDue(this));
    receiver = frames;
    early.forEach(this::receive);
    early.clear();
    // The thread that closes a channel may hold a lock for which the receiver is waiting.
    ended.thenAccept(reason -> Threads.after(0, () -> {
      synchronized (this) {
        receiver = ignored -> null;
      }
      onEnd.accept(reason);
    }));
  }

  @Override
  public synchronized void receive(Decoder frame) {
    try {
      HQueueException reason = receiver.read(frame);
      if (reason != null) {
        end(reason);
      }
    } catch (TException | RuntimeException | Error error) {
      end(HQueueException.unexpected(error));
    }
  }

  @Override
  public Encoder.Fields nextFrame() {
    Encoder.Fields frame = replies.nextFrame();
    replies.signalIfDue();
    return frame;
  }

  @Override
  public void end(HQueueException reason) {
    shared.close(this);
    ended.complete(reason);
  }

  @Override
  public boolean giveUp(HQueueException error) {
    if (error.getCode() != Code.NOT_FOUND) {
      shared.retire();
    }
    end(error);
    return isReused && (error.rejectsCredentials() || error.getCode() == Code.CONNECTION_LOST);
  }

  @Override
  public void close() {
    end(new HQueueException(Code.CONNECTION_LOST, "closed the stream from " + shared.connection.address));
  }
}
