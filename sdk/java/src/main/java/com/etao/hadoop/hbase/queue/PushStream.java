package com.etao.hadoop.hbase.queue;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Deque;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import org.apache.thrift.TException;

/** An attached connection to one broker. One thread reads pushes, and another writes results and heartbeats. */
final class PushStream implements AutoCloseable {
  private static final int SILENT_HEARTBEATS = 5;
  /** Keeps a frame under 1 MiB even if every result has the longest reason. */
  private static final int MAX_RESULTS = 256;

  private final Connection connection;
  /** The broker's advertised address, which may differ from the dialed one. */
  String address = "";
  final Identity identity;
  /** Null if the broker is too old to say. */
  String queueId;
  List<String> warnings = Collections.emptyList();
  /** The concurrency that the broker asked for when the stream began, or 0. */
  private int connections;
  private int heartbeatMs = 1000;
  volatile List<String> owners = Collections.emptyList();
  private volatile HQueueException farewell;
  private final Deque<Encoder.Fields> answered = new ArrayDeque<>();
  private boolean detachDue;

  private PushStream(Connection connection, Identity identity) {
    this.connection = connection;
    this.identity = identity;
  }

  static PushStream attach(Connection connection, Identity identity, Encoder.Fields arguments) throws HQueueException {
    return connection.call("attach", arguments, new PushStream(connection, identity)::readAttached);
  }

  private PushStream readAttached(Decoder in) throws TException {
    while (in.nextField()) {
      switch (in.field()) {
        case 1: address = in.string(); break;
        case 2: owners = in.list(Decoder::string); break;
        case 3: heartbeatMs = Math.max(1, in.i32()); break;
        case 4: queueId = in.string(); break;
        case 5: warnings = in.list(Decoder::string); break;
        case 6: connections = in.i32(); break;
        default: in.skip();
      }
    }
    connection.setTimeout((long) SILENT_HEARTBEATS * heartbeatMs);
    return this;
  }

  String dialed() {
    return connection.address;
  }

  boolean leadsTo(String broker) {
    return broker.equals(address) || broker.equals(connection.address);
  }

  /** Reads until the stream ends, and returns why it did. */
  HQueueException read(Dispatcher dispatcher, Runnable ownersChanged) {
    try {
      dispatcher.suggestConcurrency(connections);
      while (farewell == null) {
        connection.receiveFrame(in -> readFrame(in, dispatcher, ownersChanged)).forEach(dispatcher::submit);
      }
      return farewell;
    } catch (HQueueException error) {
      return farewell == null ? error : farewell;
    } finally {
      close();
      dispatcher.abandon(push -> push.stream == this);
    }
  }

  /** Returns the frame's pushes, to be run once its cancellations have been applied. */
  private List<Push> readFrame(Decoder in, Dispatcher dispatcher, Runnable ownersChanged) throws TException {
    List<Push> pushes = Collections.emptyList();
    Set<Long> cancelled = new HashSet<>();
    while (in.nextField()) {
      switch (in.field()) {
        case 1: pushes = in.list(item -> Push.read(item, this)); break;
        case 2: cancelled.addAll(in.list(Decoder::i64)); break;
        case 3: owners = in.list(Decoder::string); ownersChanged.run(); break;
        case 4: farewell = HQueueException.read(in); break;
        case 5: dispatcher.suggestConcurrency(in.i32()); break;
        default: in.skip();
      }
    }
    if (!cancelled.isEmpty()) {
      dispatcher.abandon(push -> push.stream == this && cancelled.contains(push.id));
      pushes.removeIf(push -> cancelled.contains(push.id));
    }
    return farewell == null ? pushes : Collections.emptyList();
  }

  /** Writes until the stream ends. */
  void write() {
    try {
      while (!connection.isClosed()) {
        connection.send(null, nextFrame());
      }
    } catch (HQueueException error) {
      farewell = farewell == null ? error : farewell;
    } catch (RuntimeException | Error error) {
      farewell = HQueueException.unexpected(error);
    } catch (InterruptedException error) {
      Thread.currentThread().interrupt();
    } finally {
      close();
    }
  }

  /** Waits for something to send, or until a heartbeat is due. */
  private synchronized Encoder.Fields nextFrame() throws InterruptedException {
    if (answered.isEmpty() && !detachDue && !connection.isClosed()) {
      wait(heartbeatMs - heartbeatMs / 4);
    }
    List<Encoder.Fields> results = new ArrayList<>();
    while (!answered.isEmpty() && results.size() < MAX_RESULTS) {
      results.add(answered.remove());
    }
    boolean detach = detachDue;
    detachDue = false;
    return out -> {
      if (!results.isEmpty()) {
        out.structs(1, results, result -> result);
      }
      if (detach) {
        out.bool(2, true);
      }
    };
  }

  /** Only the first answer to a push counts. */
  synchronized void answer(Push push) {
    if (!push.isAnswered) {
      push.isAnswered = true;
      answered.add(push.result());
      notifyAll();
    }
  }

  /** Asks the broker to stop pushing, and to close the stream when it has all results. */
  synchronized void detach() {
    detachDue = true;
    notifyAll();
  }

  @Override
  public synchronized void close() {
    connection.close();
    notifyAll();
  }
}
