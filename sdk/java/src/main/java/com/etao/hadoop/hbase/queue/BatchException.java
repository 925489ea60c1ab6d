package com.etao.hadoop.hbase.queue;

import java.util.Objects;

/** Thrown by a {@link BatchListener} to acknowledge the messages before {@code index}, and to fail the one at it. */
public final class BatchException extends RuntimeException {
  private static final long serialVersionUID = 1;

  final int index;

  /** {@code cause} is what a {@link MessageListener} would have thrown, such as a {@link RejectException}. */
  public BatchException(int index, Throwable cause) {
    super("message " + index + " of the batch failed: " + cause, Objects.requireNonNull(cause));
    this.index = index;
  }
}
