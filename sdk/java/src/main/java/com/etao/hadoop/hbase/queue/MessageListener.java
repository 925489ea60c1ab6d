package com.etao.hadoop.hbase.queue;

/** Consumes messages. It is called from several threads, for different partitions or, under key ordering, different keys. */
@FunctionalInterface
public interface MessageListener {
  /**
   * Returning acknowledges the message. After an exception the broker retries it, and shows the exception's text as the reason. See
   * also {@link BusyException} and {@link RejectException}.
   */
  void onMessage(Message message) throws Exception;
}
