package com.etao.hadoop.hbase.queue;

import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;

/** Opens the carriers of a client's streams, and keeps track of the connections that they can share. Thread-safe. */
final class Carriers {
  final Workers threads = new Workers("subscriber");
  /** The connection that takes new channels, by address and expected cluster id. */
  private final Map<List<String>, CompletableFuture<Multiplexer>> current = new HashMap<>();

  Carrier dedicated(Dialer dialer, String address) throws HQueueException {
    return new DedicatedCarrier(dialer.dial(address), threads);
  }

  /**
   * Returns a channel of a shared connection. Subscribers that come at the same time wait for one attempt to connect.
   * {@code clusterId} is what the dialer expects, or null for a configured address.
   */
  Carrier shared(Dialer dialer, String address, String clusterId) throws HQueueException {
    List<String> key = Arrays.asList(address, clusterId);
    for (CompletableFuture<Multiplexer> unusable = null;;) {
      CompletableFuture<Multiplexer> own = new CompletableFuture<>();
      CompletableFuture<Multiplexer> other;
      synchronized (this) {
        current.remove(key, unusable);
        current.values().removeIf(Carriers::isSpent);
        other = current.putIfAbsent(key, own);
      }
      Multiplexer shared = other == null ? null : await(other);
      if (shared == null) {
        return connect(dialer, address, own);
      }
      Channel channel = new Channel(shared, true);
      if (shared.open(channel)) {
        return channel;
      }
      unusable = other;
    }
  }

  private static boolean isSpent(CompletableFuture<Multiplexer> attempt) {
    return attempt.isDone() && (attempt.isCompletedExceptionally() || attempt.join().isRetired());
  }

  /** The dialer's timeouts bound the wait. */
  private static Multiplexer await(CompletableFuture<Multiplexer> attempt) throws HQueueException {
    try {
      return attempt.join();
    } catch (CompletionException failed) {
      HQueueException error = HQueueException.of(failed.getCause());
      if (error.isForeign()) {
        // The address was checked with another subscriber's queue, which may be the cause.
        return null;
      }
      throw error.withMessage(error.getMessage());
    }
  }

  private Carrier connect(Dialer dialer, String address, CompletableFuture<Multiplexer> attempt) throws HQueueException {
    Connection connection = null;
    try {
      connection = dialer.dial(address);
      connection.setTimeout(Carrier.ATTACH_TIMEOUT_MS);
      Multiplexer shared = new Multiplexer(connection, connection.call("openChannels", out -> { }, Decoder::i32));
      Channel channel = new Channel(shared, false);
      shared.open(channel);
      shared.start();
      attempt.complete(shared);
      return channel;
    } catch (HQueueException | RuntimeException | Error error) {
      if (connection != null) {
        connection.close();
      }
      attempt.completeExceptionally(error);
      throw error;
    }
  }
}
