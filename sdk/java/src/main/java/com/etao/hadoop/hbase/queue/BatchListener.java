package com.etao.hadoop.hbase.queue;

import java.util.List;

/**
 * Consumes several messages at a time. It is called from several threads, like a {@link MessageListener}.
 *
 * <p>A plain {@link RejectException} rejects a message only if the batch has no other. Wrap it in a {@link BatchException} to say which one you
 * mean:
 *
 * <pre>{@code
 * CountDownLatch archived = new CountDownLatch(2);
 * try (HQueueSubscriber subscriber = orders.subscribeBatches(new Subscription("archive").setStart("earliest"), messages -> {
 *   for (int index = 0; index < messages.size(); index++) {
 *     if (messages.get(index).getValue().length == 0) {
 *       throw new BatchException(index, new RejectException("an empty order"));
 *     }
 *     archived.countDown();
 *   }
 * })) {
 *   archived.await();
 * }
 * }</pre>
 */
@FunctionalInterface
public interface BatchListener {
  /**
   * Receives one or more messages of one partition, in order. Returning acknowledges all of them. Throw a {@link BatchException} to name
   * the one that failed. After any other exception, the whole batch comes again.
   */
  void onMessages(List<Message> messages) throws Exception;
}
