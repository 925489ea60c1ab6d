package com.etao.hadoop.hbase.queue.mapreduce;

import java.io.IOException;

/** A permanent failure, such as a rejected request or an invalid setting. Retrying will not help. */
public class HQueueRefusedException extends IOException {
  private static final long serialVersionUID = 1;

  public HQueueRefusedException(String message) {
    super(message);
  }

  HQueueRefusedException(String message, Throwable cause) {
    super(message, cause);
  }
}
