package com.etao.hadoop.hbase.queue;

import java.util.List;

/** Consumes several messages at a time. It is called from several threads, like a {@link MessageListener}. */
@FunctionalInterface
public interface BatchListener {
  /**
   * Receives one or more messages of one partition, in order. Returning acknowledges all of them. Throw a {@link BatchException} to name
   * the one that failed. After any other exception, the whole batch comes again.
   */
  void onMessages(List<Message> messages) throws Exception;
}
