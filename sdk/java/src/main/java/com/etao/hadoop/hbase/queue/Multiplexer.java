package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.io.EOFException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ThreadFactory;
import org.apache.thrift.TException;

/** A connection that is divided into channels. One thread reads for all of them, and another writes what is ready together. Thread-safe. */
final class Multiplexer {
  private static final ThreadFactory READERS = Threads.named("stream-reader");
  private static final ThreadFactory WRITERS = Threads.named("stream-writer");

  /** The user of a channel. It is called without the multiplexer's lock, and must not block. */
  interface Endpoint {
    void receive(Decoder frame);

    /** The next frame of its stream, which may be a heartbeat. */
    Encoder.Fields nextFrame();

    void end(HQueueException reason);
  }

  final Connection connection;
  private final int capacity;
  /** The number of each open channel, or 0 until its first frame: the numbers must rise in the order in which they are sent. */
  private final Map<Endpoint, Integer> numbers = new HashMap<>();
  private final Map<Integer, Endpoint> endpoints = new HashMap<>();
  private final Set<Endpoint> streams = new HashSet<>();
  /** The streams with something to send. */
  private final Set<Endpoint> due = new LinkedHashSet<>();
  /** At most one call and one closing frame for each channel. */
  private final List<Encoder.Fields> queued = new ArrayList<>();
  private int lastNumber;
  private int heartbeatMs = Integer.MAX_VALUE;
  private long lastHeartbeatMs = Threads.nowMs();
  private boolean retired;

  Multiplexer(Connection connection, int capacity) {
    this.connection = connection;
    this.capacity = Math.max(1, capacity);
    // Until there is a stream, only the calls have deadlines.
    connection.setTimeout(0);
  }

  /** Call this after opening the first channel. */
  void start() {
    try {
      READERS.newThread(this::read).start();
      WRITERS.newThread(this::write).start();
    } catch (OutOfMemoryError error) {
      fail(error);
    }
  }

  /** Returns false if the connection takes no further channel. */
  synchronized boolean open(Endpoint endpoint) {
    if (retired || numbers.size() == capacity || lastNumber >= Integer.MAX_VALUE - numbers.size()) {
      return false;
    }
    numbers.put(endpoint, 0);
    return true;
  }

  /** Takes no further channels. The open ones continue. */
  synchronized void retire() {
    retired = true;
  }

  synchronized boolean isRetired() {
    return retired;
  }

  /** Does nothing if the channel is closed. */
  synchronized void send(Endpoint endpoint, Encoder.Fields content) {
    if (numbers.replace(endpoint, 0, lastNumber + 1)) {
      endpoints.put(++lastNumber, endpoint);
    }
    Integer number = numbers.get(endpoint);
    if (number != null) {
      queued.add(out -> content.write(out.channelHeader(number)));
      notifyAll();
    }
  }

  /** This runs on the reading thread, so that the timeout applies to its next read. */
  synchronized void beginStream(Endpoint endpoint, int intervalMs) {
    if (numbers.containsKey(endpoint)) {
      streams.add(endpoint);
      heartbeatMs = Math.min(heartbeatMs, intervalMs);
      connection.setTimeout((long) Carrier.SILENT_HEARTBEATS * heartbeatMs);
      notifyAll();
    }
  }

  synchronized void markDue(Endpoint stream) {
    if (streams.contains(stream) && due.add(stream)) {
      notifyAll();
    }
  }

  /** Closes the connection with its last channel. */
  synchronized void close(Endpoint endpoint) {
    Integer number = numbers.remove(endpoint);
    if (endpoints.remove(number) != null) {
      queued.add(out -> out.channelHeader(number));
    }
    due.remove(endpoint);
    streams.remove(endpoint);
    if (numbers.isEmpty()) {
      retired = true;
      connection.close();
    } else if (streams.isEmpty()) {
      connection.setTimeout(0);
    }
    notifyAll();
  }

  private void read() {
    try {
      while (true) {
        connection.receiveFrame(this::route);
      }
    } catch (HQueueException | RuntimeException | Error error) {
      fail(error);
    }
  }

  private Void route(Decoder frame) throws TException {
    Endpoint endpoint;
    synchronized (this) {
      endpoint = endpoints.get(frame.i32());
    }
    if (endpoint != null && frame.remainingBytes() == 0) {
      endpoint.end(new HQueueException(Code.CONNECTION_LOST, "lost the stream from " + connection.address + ": the broker closed it", new EOFException()));
    } else if (endpoint != null) {
      endpoint.receive(frame);
    }
    return null;
  }

  private void write() {
    try {
      for (List<Encoder.Fields> frames = new ArrayList<>(); awaitFrames(frames); frames.clear()) {
        connection.sendFrames(out -> {
          for (Encoder.Fields frame : frames) {
            out.frame(frame);
          }
        });
      }
    } catch (HQueueException | InterruptedException | RuntimeException | Error error) {
      fail(error);
    }
  }

  /** Returns false once all channels are closed. The heartbeats of all streams fall due together, so that they share a write. */
  private synchronized boolean awaitFrames(List<Encoder.Fields> frames) throws InterruptedException {
    while (!numbers.isEmpty()) {
      long leftMs = lastHeartbeatMs + Carrier.pauseMs(heartbeatMs) - Threads.nowMs();
      if (leftMs <= 0) {
        lastHeartbeatMs = Threads.nowMs();
        due.addAll(streams);
      } else if (queued.isEmpty() && due.isEmpty()) {
        wait(leftMs);
      } else {
        frames.addAll(queued);
        for (Endpoint stream : due) {
          int number = numbers.get(stream);
          frames.add(out -> out.channelHeader(number).body(stream.nextFrame()));
        }
        queued.clear();
        due.clear();
        return true;
      }
    }
    return false;
  }

  private void fail(Throwable error) {
    List<Endpoint> open;
    synchronized (this) {
      open = new ArrayList<>(numbers.keySet());
      open.forEach(this::close);
    }
    open.forEach(endpoint -> endpoint.end(HQueueException.of(error)));
  }
}
