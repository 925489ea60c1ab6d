package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.time.Duration;
import java.util.List;
import org.apache.thrift.TException;

/** The parts of a TSubscriptionStatus that the SDK uses. */
final class SubscriberStatus {
  Lag lag;
  private String name;

  static SubscriberStatus fetch(HQueue queue, String subscriber) throws HQueueException {
    List<SubscriberStatus> listed = queue.brokers.callAny("subscriberStatus",
        out -> out.string(FieldIds.SUBSCRIBER_STATUS_ARGS_QUEUE_NAME, queue.name)
            .string(FieldIds.SUBSCRIBER_STATUS_ARGS_SUBSCRIBER, subscriber),
        in -> in.only(FieldIds.QUEUE_STATUS_SUBSCRIPTIONS, all -> all.list(SubscriberStatus::read)));
    return listed.stream().filter(status -> subscriber.equals(status.name)).findAny()
        .orElseThrow(() -> new HQueueException(Code.NOT_FOUND, "queue " + queue.name + " has no subscriber " + subscriber));
  }

  private static SubscriberStatus read(Decoder in) throws TException {
    SubscriberStatus status = new SubscriberStatus();
    long messages = 0;
    boolean exact = false;
    double seconds = 0;
    while (in.nextField()) {
      switch (in.field()) {
        case FieldIds.SUBSCRIPTION_STATUS_NAME: status.name = in.string(); break;
        case FieldIds.SUBSCRIPTION_STATUS_LAG_MESSAGES: messages = in.i64(); break;
        case FieldIds.SUBSCRIPTION_STATUS_LAG_EXACT: exact = in.bool(); break;
        case FieldIds.SUBSCRIPTION_STATUS_LAG_SECONDS: seconds = in.protocol().readDouble(); break;
        default: in.skip();
      }
    }
    status.lag = new Lag(messages, Duration.ofMillis(Math.round(seconds * 1000)), exact);
    return status;
  }
}
