package com.etao.hadoop.hbase.queue.mapreduce;

import com.etao.hadoop.hbase.queue.MessageID;

/** Helpers for message ids. */
final class Ids {
  static final MessageID FIRST = new MessageID(0);

  private Ids() {}

  static String text(long timestamp, int sequence) {
    return timestamp + ":" + sequence;
  }

  static MessageID smaller(MessageID one, MessageID other) {
    return one.compareTo(other) <= 0 ? one : other;
  }

  /** Reads 1700000000000:12. */
  static MessageID parse(String text) {
    int colon = text.indexOf(':');
    return new MessageID(Long.parseLong(text.substring(0, colon)), Short.parseShort(text.substring(colon + 1)));
  }
}
