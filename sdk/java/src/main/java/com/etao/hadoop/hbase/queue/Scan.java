package com.etao.hadoop.hbase.queue;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.ArrayList;
import java.util.List;

/** Which messages a scanner returns. Later changes do not affect a scanner that has been created. */
public final class Scan {
  final MessageID start;
  final MessageID stop;
  final List<byte[]> topics = new ArrayList<>();
  Filter filter = Filter.NONE;
  int batchSize = 1000;

  /** All messages. */
  public Scan() {
    this(null, null);
  }

  /** From {@code start} (inclusive; null: the oldest message) to {@code stop} (exclusive; null: the newest). */
  public Scan(MessageID start, MessageID stop) {
    this.start = start;
    this.stop = stop;
  }

  /** Returns only the topics that have been added. */
  public Scan addTopic(byte[] topic) {
    topics.add(topic.clone());
    return this;
  }

  /** Like {@link #addTopic(byte[])}, with text. */
  public Scan addTopic(String topic) {
    return addTopic(topic.getBytes(UTF_8));
  }

  /** Selects the topics that start with one of these prefixes, in addition to those that are named in full. */
  public Scan topicPrefixes(String... prefixes) {
    filter = filter.withPrefixes(prefixes);
    return this;
  }

  /** Selects only messages whose header has exactly this value. */
  public Scan match(String header, String value) {
    filter = filter.withHeader(header, value);
    return this;
  }

  /** The most messages per call to the broker. Default: 1000. */
  public Scan setBatchSize(int messages) {
    if (messages < 1) {
      throw new IllegalArgumentException("the batch size must be positive, not " + messages);
    }
    batchSize = messages;
    return this;
  }

  Scan copy() {
    Scan copy = new Scan(start, stop).setBatchSize(batchSize);
    copy.topics.addAll(topics);
    copy.filter = filter;
    return copy;
  }
}
