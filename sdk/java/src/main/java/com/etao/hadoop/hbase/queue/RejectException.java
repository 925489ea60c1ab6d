package com.etao.hadoop.hbase.queue;

/** Thrown by a listener for a message that can never be consumed. It becomes a dead letter at once, even with {@code --on-poison block}. */
public class RejectException extends RuntimeException {
  private static final long serialVersionUID = 1;

  /** The reason is stored with the dead letter. */
  public RejectException(String reason) {
    super(reason);
  }

  /** The cause appears in the stack trace that the broker keeps. */
  public RejectException(String reason, Throwable cause) {
    super(reason, cause);
  }
}
