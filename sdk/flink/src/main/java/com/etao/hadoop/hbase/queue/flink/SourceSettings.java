package com.etao.hadoop.hbase.queue.flink;

import com.etao.hadoop.hbase.queue.Scan;
import com.etao.hadoop.hbase.queue.Subscription;
import java.io.Serializable;
import java.time.Duration;
import java.util.Arrays;
import java.util.Objects;
import java.util.TreeMap;
import java.util.TreeSet;

/** The settings of a source, which {@link HQueueSource.Builder} describes. */
final class SourceSettings implements Serializable {
  static final String AT_SUBSCRIBER = "subscriber";
  private static final long serialVersionUID = 1;

  final HQueueEndpoint endpoint;
  final TreeMap<String, String> headers = new TreeMap<>();
  String[] topics = {};
  String[] topicPrefixes = {};
  String start = "earliest";
  /** Null if the source is unbounded. */
  String stop;
  /** Null if the source commits nothing. */
  String subscriber;
  /** Null if the source emits no watermarks of its own. */
  Duration watermarkDelay;
  Duration discoveryInterval = Duration.ofSeconds(10);
  boolean failsOnDataLoss = true;

  SourceSettings(HQueueEndpoint endpoint) {
    this.endpoint = Objects.requireNonNull(endpoint, "endpoint");
  }

  SourceSettings copy() {
    SourceSettings copy = new SourceSettings(endpoint);
    copy.headers.putAll(headers);
    copy.topics = topics;
    copy.topicPrefixes = topicPrefixes;
    copy.start = start;
    copy.stop = stop;
    copy.subscriber = subscriber;
    copy.watermarkDelay = watermarkDelay;
    copy.discoveryInterval = discoveryInterval;
    copy.failsOnDataLoss = failsOnDataLoss;
    return copy;
  }

  Scan scan() {
    Scan scan = new Scan().topicPrefixes(topicPrefixes);
    Arrays.stream(topics).forEach(scan::addTopic);
    headers.forEach(scan::match);
    return scan;
  }

  /** A new subscriber gets the source's filters, so that its lag counts only what the job reads. */
  Subscription subscription() {
    Subscription subscription = new Subscription(subscriber, new TreeSet<>(Arrays.asList(topics))).topicPrefixes(topicPrefixes);
    headers.forEach(subscription::match);
    return subscription.setStart(start.equals(AT_SUBSCRIBER) ? "earliest" : start);
  }
}
