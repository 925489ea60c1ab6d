package com.etao.hadoop.hbase.queue;

import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import org.apache.thrift.TException;

/** An attached connection to one broker. One thread reads pushes, and another writes results and heartbeats. */
final class PushStream implements AutoCloseable {
  private static final int SILENT_HEARTBEATS = 5;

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
  private final Replies replies = new Replies();
  /** The jobs that the registration named. */
  private final Set<Long> registered;

  private PushStream(Connection connection, Identity identity, Set<Long> registered) {
    this.registered = registered;
    this.connection = connection;
    this.identity = identity;
  }

  static PushStream attach(Connection connection, Identity identity, Set<Long> registered, Filter filter, Encoder.Fields arguments)
      throws HQueueException {
    return connection.call(filter.method("attach"), arguments, new PushStream(connection, identity, registered)::readAttached);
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
        case 7: replies.isWorker = in.bool(); break;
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
      if (replies.isWorker) {
        dispatcher.orphans().introduce(replies, registered);
      }
      while (farewell == null) {
        connection.receiveFrame(in -> readFrame(in, dispatcher, ownersChanged)).forEach(dispatcher::submit);
      }
      return farewell;
    } catch (HQueueException error) {
      return farewell == null ? error : farewell;
    } finally {
      close();
      dispatcher.lose(replies);
    }
  }

  /** Returns the frame's pushes, to be run once its cancellations have been applied. */
  private List<Push> readFrame(Decoder in, Dispatcher dispatcher, Runnable ownersChanged) throws TException {
    List<Push> pushes = Collections.emptyList();
    Set<Long> cancelled = new HashSet<>();
    Set<Long> moved = new HashSet<>();
    while (in.nextField()) {
      switch (in.field()) {
        case 1: pushes = in.list(item -> Push.read(item, replies)); break;
        case 2: cancelled.addAll(in.list(Decoder::i64)); break;
        case 3: owners = in.list(Decoder::string); ownersChanged.run(); break;
        case 4: farewell = HQueueException.read(in); break;
        case 5: dispatcher.suggestConcurrency(in.i32()); break;
        case 6: moved.addAll(in.list(Decoder::i64)); break;
        default: in.skip();
      }
    }
    dispatcher.update(replies, cancelled, moved);
    pushes.removeIf(push -> cancelled.contains(push.id) || moved.contains(push.id));
    return farewell == null ? pushes : Collections.emptyList();
  }

  /** Writes until the stream ends. */
  void write() {
    try {
      while (!connection.isClosed()) {
        connection.send(null, replies.nextFrame(heartbeatMs - heartbeatMs / 4));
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

  /** Asks the broker to stop pushing, and to close the stream when it has all results. */
  void detach() {
    replies.detach();
  }

  @Override
  public void close() {
    connection.close();
    replies.close();
  }
}
