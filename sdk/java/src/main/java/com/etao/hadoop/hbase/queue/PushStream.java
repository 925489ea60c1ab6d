package com.etao.hadoop.hbase.queue;

import java.io.EOFException;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.function.Consumer;
import org.apache.thrift.TException;

/** A subscriber's stream from one broker. */
final class PushStream implements AutoCloseable {
  private final Carrier carrier;
  private final String dialed;
  /** The broker's advertised address, which may differ from the dialed one. */
  String address = "";
  final Identity identity;
  String queueId;
  List<String> warnings = Collections.emptyList();
  /** The concurrency that the broker asked for when the stream began, or 0. */
  private int connections;
  private int heartbeatMs = 1000;
  volatile List<String> owners = Collections.emptyList();
  private volatile HQueueException farewell;
  private final Replies replies = new Replies();
  private final Orphans.Registered registered;
  /** The attach is sent after this time. */
  private final long createdMs = Threads.nowMs();

  PushStream(Carrier carrier, String dialed, Identity identity, Orphans.Registered registered) {
    this.carrier = carrier;
    this.dialed = dialed;
    this.identity = identity;
    this.registered = registered;
  }

  PushStream readAttached(Decoder in) throws TException {
    while (in.nextField()) {
      switch (in.field()) {
        case FieldIds.ATTACHED_ADDRESS: address = in.string(); break;
        case FieldIds.ATTACHED_OWNERS: owners = in.list(Decoder::string); break;
        case FieldIds.ATTACHED_HEARTBEAT_MS: heartbeatMs = Math.max(1, in.i32()); break;
        case FieldIds.ATTACHED_QUEUE_ID: queueId = in.string(); break;
        case FieldIds.ATTACHED_WARNINGS: warnings = in.list(Decoder::string); break;
        case FieldIds.ATTACHED_CONNECTIONS: connections = in.i32(); break;
        default: in.skip();
      }
    }
    replies.lease = new Lease(heartbeatMs, createdMs);
    carrier.beginStream(heartbeatMs);
    return this;
  }

  String dialed() {
    return dialed;
  }

  boolean leadsTo(String broker) {
    return broker.equals(address) || broker.equals(dialed);
  }

  /** Starts to pass pushes to the dispatcher. {@code onEnd} is told why the stream has ended. */
  void serve(Dispatcher dispatcher, Runnable ownersChanged, Consumer<HQueueException> onEnd) {
    Consumer<HQueueException> finish = reason -> {
      try {
        close();
        dispatcher.lose(replies, farewell == null && reason.getCause() instanceof EOFException);
      } finally {
        onEnd.accept(farewell == null ? reason : farewell);
      }
    };
    try {
      dispatcher.suggestConcurrency(connections);
      dispatcher.orphans().introduce(replies, registered);
      carrier.serve(replies, in -> {
        readFrame(in, dispatcher, ownersChanged).forEach(dispatcher::submit);
        return farewell;
      }, finish);
    } catch (RuntimeException | Error error) {
      finish.accept(HQueueException.unexpected(error));
    }
  }

  /** Returns the frame's pushes, to be run once its cancellations have been applied. */
  private List<Push> readFrame(Decoder in, Dispatcher dispatcher, Runnable ownersChanged) throws TException {
    List<Push> pushes = Collections.emptyList();
    Set<Long> cancelled = new HashSet<>();
    Set<Long> moved = new HashSet<>();
    while (in.nextField()) {
      switch (in.field()) {
        case FieldIds.BROKER_FRAME_PUSHES: pushes = in.list(item -> Push.read(item, replies)); break;
        case FieldIds.BROKER_FRAME_CANCELLED: cancelled.addAll(in.list(Decoder::i64)); break;
        case FieldIds.BROKER_FRAME_OWNERS: owners = in.list(Decoder::string); ownersChanged.run(); break;
        case FieldIds.BROKER_FRAME_ERROR: farewell = HQueueException.read(in); break;
        case FieldIds.BROKER_FRAME_CONNECTIONS: dispatcher.suggestConcurrency(in.i32()); break;
        case FieldIds.BROKER_FRAME_MOVED: moved.addAll(in.list(Decoder::i64)); break;
        case FieldIds.BROKER_FRAME_SKIPPED: in.list(SkippedJob::read).forEach(SkippedJob::log); break;
        default: in.skip();
      }
    }
    dispatcher.update(replies, cancelled, moved);
    replies.noteReceived();
    pushes.removeIf(push -> cancelled.contains(push.id) || moved.contains(push.id));
    return farewell == null ? pushes : Collections.emptyList();
  }

  /** Asks the broker to stop pushing, and to close the stream when it has all results. */
  void detach() {
    replies.detach();
  }

  @Override
  public void close() {
    carrier.close();
    replies.close();
  }
}
