package com.etao.hadoop.hbase.queue;

import java.time.Duration;

/** Thrown by a listener to get the message again later, without counting an attempt. */
public class BusyException extends RuntimeException {
  private static final long serialVersionUID = 1;

  /** Null if the subscription's backoff applies. */
  final Integer retryAfterMs;

  /** Retries after the subscription's backoff. */
  public BusyException(String reason) {
    super(reason);
    retryAfterMs = null;
  }

  /** Retries after this time instead of the subscription's backoff. Only the messages ordered after this one wait with it. */
  public BusyException(String reason, Duration retryAfter) {
    super(reason);
    // A time that was computed from a deadline may have passed already.
    retryAfterMs = retryAfter.isNegative() ? 0 : Threads.millis(retryAfter);
  }
}
