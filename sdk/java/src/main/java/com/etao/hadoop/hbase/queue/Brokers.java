package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.util.ArrayDeque;
import java.util.Collections;
import java.util.Deque;
import java.util.List;
import java.util.function.Function;

/** A list of brokers, of which one is in use, and a pool of connections to it. Thread-safe. */
final class Brokers implements AutoCloseable {
  private static final int MAX_IDLE = 16;
  /** The last repeat then starts after 21 s, well within the default deduplication window, however long the timeout is. */
  private static final int MAX_SILENT_REPEATS = 3;
  /** Shorter than the first patience, so a broker that froze before a silent call does not count as answering. */
  private static final long ANSWERING_MS = 2000;

  /** One or more calls on the same connection. */
  interface Exchange<T> {
    T on(Connection connection) throws HQueueException;
  }

  final List<String> addresses;
  final Dialer dialer;
  /** Null if there is no other broker to turn to. */
  private final Watchdog watchdog;
  private final Deque<Connection> idle = new ArrayDeque<>();
  private int current;
  private boolean closed;
  private volatile long answeringUntilMs = Long.MIN_VALUE;

  Brokers(List<String> addresses, Dialer dialer) {
    this(addresses, dialer, addresses.size() > 1 ? new Watchdog(dialer) : null);
  }

  private Brokers(List<String> addresses, Dialer dialer, Watchdog watchdog) {
    this.addresses = addresses;
    this.dialer = dialer;
    this.watchdog = watchdog;
  }

  /** A separate pool for an address that a broker with the given identity has named. */
  Brokers learned(String address, String queue, Identity expected) {
    Dialer checking = addresses.contains(address) ? dialer : dialer.expecting(queue, expected);
    return new Brokers(Collections.singletonList(address), checking, new Watchdog(checking));
  }

  /** Makes a call, and repeats it only if the broker did nothing for lack of a session and there is another. */
  <T> T call(String method, Encoder.Fields arguments, Decoder.Value<T> result) throws HQueueException {
    return tryInTurn(false, Silence.UNLIMITED, connection -> connection.call(method, arguments, result), value -> null);
  }

  /** Like {@link #call}, and retries transient errors for a time, until an attempt may have taken effect. */
  <T> T callAtMostOnce(long retryForMs, int patienceMs, String method, Encoder.Fields arguments, Decoder.Value<T> result) throws HQueueException {
    return retry(false, retryForMs, patienceMs, connection -> connection.call(method, arguments, result));
  }

  /** Makes a call that changes nothing, and retries transient errors for a time. */
  <T> T read(long retryForMs, int patienceMs, String method, Encoder.Fields arguments, Decoder.Value<T> result) throws HQueueException {
    try {
      return retry(true, retryForMs, patienceMs, connection -> connection.call(method, arguments, result));
    } catch (HQueueException error) {
      throw error.withoutEffect();
    }
  }

  private <T> T retry(boolean isRepeatable, long retryForMs, int patienceMs, Exchange<T> exchange) throws HQueueException {
    long deadlineMs = Threads.nowMs() + retryForMs;
    for (int failures = 0;; failures++) {
      try {
        return tryInTurn(isRepeatable, patienceMs, exchange, value -> null);
      } catch (HQueueException error) {
        long leftMs = deadlineMs - Threads.nowMs();
        if (!error.isTransient() || (!isRepeatable && error.mayHaveTakenEffect()) || leftMs <= 0) {
          throw error;
        }
        Threads.sleep(Math.min(leftMs, Threads.backoffMs(failures)));
      }
    }
  }

  /** Makes a call that is safe to repeat, and tries the other brokers if this one cannot answer. */
  <T> T callAny(String method, Encoder.Fields arguments, Decoder.Value<T> result) throws HQueueException {
    return askAny(connection -> connection.call(method, arguments, result));
  }

  /** Like {@link #callAny}, for several calls that must reach the same broker. */
  <T> T askAny(Exchange<T> exchange) throws HQueueException {
    return tryInTurn(true, Silence.UNLIMITED, exchange, value -> null);
  }

  /** Like {@link #askAny}, for calls that a broker answers at once. It replaces a silent connection. */
  <T> T lookUp(Exchange<T> exchange) throws HQueueException {
    return repeatAfterSilence(true, exchange);
  }

  /** Like {@link #lookUp}, but the lookup also serves as the ping of an idle connection, which saves a round trip. */
  <T> T lookUpAfterPause(Exchange<T> exchange) throws HQueueException {
    Connection pooled = pollIdle();
    if (pooled != null) {
      try {
        return pooled.withPatience((int) Connection.IDLE_MS, exchange);
      } catch (HQueueException error) {
        if (pooled.isClosed()) {
          closeIdle();
        }
      } finally {
        release(pooled);
      }
    }
    return lookUp(exchange);
  }

  /** Like {@link #call}, for a put with an idempotency key. It replaces a silent connection. */
  <T> T callIdempotent(String method, Encoder.Fields arguments, Decoder.Value<T> result) throws HQueueException {
    return repeatAfterSilence(false, connection -> connection.call(method, arguments, result));
  }

  /** A try gives up early only if the timeout leaves as long again for the next. The last gets the rest of it. */
  private <T> T repeatAfterSilence(boolean isLookup, Exchange<T> exchange) throws HQueueException {
    long deadlineMs = Threads.nowMs() + dialer.timeoutMs;
    for (int silences = 0;; silences++) {
      int patienceMs = Silence.patienceMs(silences);
      int leftMs = (int) Math.max(Silence.FIRST_PATIENCE_MS, deadlineMs - Threads.nowMs());
      boolean isLast = silences == MAX_SILENT_REPEATS || leftMs < 2 * patienceMs;
      try {
        return tryInTurn(isLookup, isLast ? leftMs : patienceMs, exchange, value -> null);
      } catch (HQueueException error) {
        if (isLast || error.getCode() != Code.TIMEOUT) {
          throw isLookup || silences == 0 || error.mayHaveTakenEffect() ? error : error.afterUncertainAttempt();
        }
      }
    }
  }

  /** {@code errorIn} finds an error inside a result, or returns null. */
  <T> T tryInTurn(boolean isRepeatable, int patienceMs, Exchange<T> exchange, Function<T, HQueueException> errorIn) throws HQueueException {
    for (int attempt = 1;; attempt++) {
      Connection connection = take();
      try {
        T value = connection.withPatience(patienceMs, exchange);
        HQueueException error = errorIn.apply(value);
        if (error != null) {
          failed(connection.address, error);
        } else {
          answeringUntilMs = Threads.nowMs() + ANSWERING_MS;
        }
        return value;
      } catch (HQueueException error) {
        // A broker that keeps answering other calls is only waiting for the partition's owner, which may be the next broker.
        boolean awaitsOwner = !isRepeatable && error.getCode() == Code.TIMEOUT && Threads.nowMs() < answeringUntilMs;
        if (awaitsOwner) {
          closeIdle();
        } else {
          failed(connection.address, error);
        }
        if (error.getCode() == Code.UNAUTHENTICATED && connection.isReused) {
          // The credentials may have been replaced since the pooled connections were opened.
          closeIdle();
        } else if (attempt >= addresses.size() || !error.needsAnotherBroker() || (!isRepeatable && error.mayHaveTakenEffect())) {
          throw error;
        }
      } finally {
        release(connection);
      }
    }
  }

  /** The owner of each partition, or an empty string for one that has none. */
  List<String> owners(String queue) throws HQueueException {
    return lookUp(connection -> owners(connection, queue));
  }

  static List<String> owners(Connection connection, String queue) throws HQueueException {
    return connection.call("getQueueLocations",
        out -> out.string(FieldIds.GET_QUEUE_LOCATIONS_ARGS_QUEUE_NAME, queue),
        in -> in.list(Decoder::string));
  }

  /** Returns a connection for the caller alone, who must release or close it. */
  Connection take() throws HQueueException {
    Connection pooled = pollIdle();
    if (pooled != null) {
      if (pooled.isAlive()) {
        pooled.isReused = true;
        return pooled;
      }
      // The others have been idle for longer, and checking each could take seconds.
      pooled.close();
      closeIdle();
    }
    int first = current();
    int fallback = -1;
    HQueueException failure = null;
    for (int step = 0; step < addresses.size(); step++) {
      int index = (first + step) % addresses.size();
      try {
        return use(index, dialAndPing(addresses.get(index)));
      } catch (HQueueException error) {
        fallback = fallback < 0 && error.lacksSession() ? index : fallback;
        // A rejected token says more than a broker that is down.
        failure = failure == null || failure.isTransient() ? error : failure;
      }
    }
    if (fallback < 0) {
      throw failure;
    }
    // A broker without a ZooKeeper session is better than none.
    return use(fallback, dialer.dial(addresses.get(fallback)));
  }

  /** The operating system accepts connections for a frozen broker too. */
  private Connection dialAndPing(String address) throws HQueueException {
    Connection connection = dialer.dial(address);
    if (addresses.size() > 1) {
      try {
        connection.setTimeout(Watchdog.PATIENCE_MS);
        connection.call("ping", out -> { }, null);
      } catch (HQueueException error) {
        if (error.lacksSession() || connection.isClosed()) {
          connection.close();
          throw error.isTransient() && !error.lacksSession() ? new HQueueException(Code.UNREACHABLE, error.getMessage(), error) : error;
        }
      }
      connection.setTimeout(dialer.timeoutMs);
    }
    return connection;
  }

  /** Takes back a connection that has no unanswered calls. */
  synchronized void release(Connection connection) {
    if (connection.isClosed() || idle.size() == MAX_IDLE || !isInUse(connection.address)) {
      connection.close();
    } else {
      idle.push(connection);
    }
  }

  synchronized boolean isInUse(String address) {
    return !closed && address.equals(addresses.get(current));
  }

  /** Moves on to the next broker if the error calls for that. */
  synchronized void failed(String address, HQueueException error) {
    if (error.needsAnotherBroker() && address.equals(addresses.get(current))) {
      closeIdle();
      current = (current + 1) % addresses.size();
    }
  }

  synchronized void checkOpen() throws HQueueException {
    if (closed) {
      throw new HQueueException(Code.CLOSED, "the client has been closed");
    }
  }

  private synchronized Connection pollIdle() throws HQueueException {
    checkOpen();
    return idle.poll();
  }

  private synchronized int current() {
    return current;
  }

  private synchronized Connection use(int index, Connection connection) {
    if (index != current) {
      closeIdle();
      current = index;
    }
    connection.setWatchdog(watchdog);
    return connection;
  }

  private synchronized void closeIdle() {
    idle.forEach(Connection::close);
    idle.clear();
  }

  @Override
  public synchronized void close() {
    closed = true;
    closeIdle();
  }
}
