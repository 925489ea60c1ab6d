package com.etao.hadoop.hbase.queue;

/** Thrown by a listener to get the message again later, without counting an attempt. */
public class BusyException extends RuntimeException {
  private static final long serialVersionUID = 1;

  public BusyException(String reason) {
    super(reason);
  }
}
