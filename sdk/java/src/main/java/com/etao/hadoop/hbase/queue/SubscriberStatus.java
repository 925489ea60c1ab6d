package com.etao.hadoop.hbase.queue;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.thrift.TException;

/** The parts of a TSubscriptionStatus that the SDK uses. */
final class SubscriberStatus {
  private static final Pattern DURATION_PART = Pattern.compile("([\\d.]+)(ms|s|m|h)");

  Lag lag;
  /** 0 if the broker does not say. */
  long callTimeoutMs;
  /** Empty if it reads all topics. */
  List<byte[]> topics = Collections.emptyList();
  private String name;

  static SubscriberStatus fetch(HQueue queue, String subscriber) throws HQueueException {
    List<SubscriberStatus> listed;
    try {
      listed = queue.brokers.callAny("subscriberStatus",
          out -> out.string(FieldIds.SUBSCRIBER_STATUS_ARGS_QUEUE_NAME, queue.name)
              .string(FieldIds.SUBSCRIBER_STATUS_ARGS_SUBSCRIBER, subscriber),
          in -> in.only(FieldIds.QUEUE_STATUS_SUBSCRIPTIONS, all -> all.list(SubscriberStatus::read)));
    } catch (HQueueException error) {
      if (error.getCode() != Code.UNSUPPORTED) {
        throw error;
      }
      listed = queue.brokers.callAny("listSubscribers",
          out -> out.string(FieldIds.LIST_SUBSCRIBERS_ARGS_QUEUE_NAME, queue.name),
          in -> in.list(SubscriberStatus::read));
    }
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
        case FieldIds.SUBSCRIPTION_STATUS_TOPICS: status.topics = in.list(Decoder::binary); break;
        case FieldIds.SUBSCRIPTION_STATUS_LAG_MESSAGES: messages = in.i64(); break;
        case FieldIds.SUBSCRIPTION_STATUS_LAG_EXACT: exact = in.bool(); break;
        case FieldIds.SUBSCRIPTION_STATUS_LAG_SECONDS: seconds = in.protocol().readDouble(); break;
        case FieldIds.SUBSCRIPTION_STATUS_OPTIONS:
          status.callTimeoutMs = millis(new String(in.mapByName().getOrDefault("call-timeout", new byte[0]), UTF_8));
          break;
        default: in.skip();
      }
    }
    status.lag = new Lag(messages, Duration.ofMillis(Math.round(seconds * 1000)), exact);
    return status;
  }

  private static long millis(String duration) {
    long total = 0;
    for (Matcher part = DURATION_PART.matcher(duration); part.find();) {
      String unit = part.group(2);
      long unitMs = unit.equals("ms") ? 1 : unit.equals("s") ? 1000 : unit.equals("m") ? 60_000 : 3_600_000;
      total += Math.round(Double.parseDouble(part.group(1)) * unitMs);
    }
    return total;
  }
}
