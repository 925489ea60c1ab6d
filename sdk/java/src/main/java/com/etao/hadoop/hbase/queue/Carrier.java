package com.etao.hadoop.hbase.queue;

import java.util.function.Consumer;

/** A whole connection or a channel of one. It takes calls until an attach succeeds, and then carries that stream. */
interface Carrier extends Caller, AutoCloseable {
  /** A broker that has sent nothing for this many heartbeat intervals counts as lost. */
  int SILENT_HEARTBEATS = 5;
  int ATTACH_TIMEOUT_MS = 5000;

  /** The identity of the broker and of a queue. */
  Identity identify(String queue) throws HQueueException;

  /** Sets how long a call waits. */
  void setTimeout(long ms);

  /** Must be called while the reply to the attach is being read. */
  void beginStream(int heartbeatMs);

  /**
   * Starts to send the replies and heartbeats, and to pass frames to the receiver, which returns why the stream ends or else null.
   * Unless this throws, {@code onEnd} is called once, after the last frame. Neither function may block.
   */
  void serve(Replies replies, Decoder.Value<HQueueException> receiver, Consumer<HQueueException> onEnd);

  /** Closes the carrier after a failure to attach. Returns whether a new connection may succeed at once. */
  boolean giveUp(HQueueException error);

  @Override
  void close();

  /** The pause between our heartbeats, which leaves a margin for delays. */
  static int pauseMs(int heartbeatMs) {
    return heartbeatMs - heartbeatMs / 4;
  }
}
