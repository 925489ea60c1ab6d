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
      listed = queue.brokers.callAny("subscriberStatus", out -> out.string(1, queue.name).string(2, subscriber),
          in -> in.only(4, all -> all.list(SubscriberStatus::read)));
    } catch (HQueueException error) {
      if (error.getCode() != Code.UNSUPPORTED) {
        throw error;
      }
      listed = queue.brokers.callAny("listSubscribers", out -> out.string(1, queue.name), in -> in.list(SubscriberStatus::read));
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
        case 1: status.name = in.string(); break;
        case 4: status.topics = in.list(Decoder::binary); break;
        case 5: messages = in.i64(); break;
        case 6: exact = in.bool(); break;
        case 7: seconds = in.protocol().readDouble(); break;
        case 20: status.callTimeoutMs = millis(new String(in.mapByName().getOrDefault("call-timeout", new byte[0]), UTF_8)); break;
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
