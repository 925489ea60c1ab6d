package com.etao.hadoop.hbase.queue;

import java.nio.ByteBuffer;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import org.apache.thrift.TException;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Messages of one partition that a broker has pushed, and the answer to them. */
final class Push {
  private static final Logger LOG = LoggerFactory.getLogger(Push.class);
  /** The values of TPushFailure. */
  private static final int FAILED = 1;
  private static final int BUSY = 2;
  private static final int REJECTED = 3;
  private static final int MAX_REASON_CHARS = 1024;

  final PushStream stream;
  long id;
  short partition;
  List<Message> messages = Collections.emptyList();
  /** The broker no longer waits for the answer. */
  volatile boolean abandoned;
  /** No further message may start. */
  volatile boolean mustStop;
  final long arrivedMs = Threads.nowMs();
  volatile int consumed;
  boolean isAnswered;
  private String ordering = "";
  private Set<Object> claims;
  /** Applies if a message is left, so a push that is never run is answered busy. */
  private int failure = BUSY;
  private String reason;

  private Push(PushStream stream) {
    this.stream = stream;
  }

  static Push read(Decoder in, PushStream stream) throws TException {
    Push push = new Push(stream);
    int attempt = 1;
    while (in.nextField()) {
      switch (in.field()) {
        case 1: push.id = in.i64(); break;
        case 3: push.partition = in.i16(); break;
        case 4: attempt = in.i32(); break;
        case 5: push.ordering = in.string(); break;
        case 6: push.messages = in.list(Message::read); break;
        default: in.skip();
      }
    }
    if (!push.messages.isEmpty()) {
      push.messages.get(0).setAttempt(attempt);
    }
    return push;
  }

  /** Whether this push and another one of its partition must not run at the same time. */
  boolean conflictsWith(Push other) {
    boolean allowsParallel = ordering.equals(other.ordering) && (ordering.equals("key") || ordering.equals("none"));
    return !allowsParallel || !Collections.disjoint(other.claims(), claims());
  }

  /** The keys or, without ordering, the ids. */
  private Set<Object> claims() {
    if (claims == null) {
      claims = new HashSet<>();
      for (Message message : messages) {
        byte[] key = message.getKey();
        claims.add(ordering.equals("none") ? message.getId() : key == null ? null : ByteBuffer.wrap(key));
      }
    }
    return claims;
  }

  /** Records why the first unconsumed message failed. */
  void fail(Throwable error) {
    failure = error instanceof BusyException ? BUSY : error instanceof RejectException ? REJECTED : FAILED;
    try {
      String text = String.valueOf(failure == FAILED ? error.toString() : error.getMessage());
      reason = text.substring(0, Math.min(text.length(), MAX_REASON_CHARS));
      if (failure != BUSY) {
        LOG.warn("the listener failed on partition {}, id {}", partition, messages.get(consumed).getId(), error);
      }
    } catch (RuntimeException | Error unprintable) {
      reason = error.getClass().getName();
    }
  }

  /** The TPushResult as of now. */
  Encoder.Fields result() {
    int count = consumed;
    int outcome = failure;
    return out -> {
      out.i64(1, id).i32(2, count);
      if (count < messages.size()) {
        out.i32(3, outcome).string(4, reason);
      }
    };
  }
}
