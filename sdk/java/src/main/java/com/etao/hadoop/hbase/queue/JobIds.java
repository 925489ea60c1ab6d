package com.etao.hadoop.hbase.queue;

import static java.nio.charset.StandardCharsets.US_ASCII;

import java.util.Locale;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The text that identifies a job within its queue, as sdk/protocol.md specifies it. */
final class JobIds {
  private static final String STAMP_HEADER = "hq-delayed";
  private static final Pattern STAMP = Pattern.compile("(?<handle>[0-9a-f]{12}(?<partition>[0-9a-f]{4})[0-9a-f]{16})(?:\\.0*(?<index>[0-9]{1,10}))?");
  private static final long MAX_INDEX = 0xffff_ffffL;

  private JobIds() {}

  /** Returns null for a message that has no id. */
  static String ofStored(short partition, MessageID id) {
    return id == null ? null : partition + "-" + id.getTimestamp() + "-" + id.getSequenceID();
  }

  static String ofMessage(Message message) {
    byte[] stamp = message.getHeaders().get(STAMP_HEADER);
    String delayed = stamp == null ? null : ofStamp(message.getPartition(), stamp);
    return delayed != null ? delayed : ofStored(message.getPartition(), message.getId());
  }

  /** Returns null unless the header is that of a delayed put to this partition. */
  private static String ofStamp(short partition, byte[] stamp) {
    Matcher match = STAMP.matcher(new String(stamp, US_ASCII).toLowerCase(Locale.ROOT));
    if (!match.matches() || Integer.parseInt(match.group("partition"), 16) != partition) {
      return null;
    }
    long index = match.group("index") == null ? 0 : Long.parseLong(match.group("index"));
    if (index > MAX_INDEX) {
      return null;
    }
    return index == 0 ? match.group("handle") : match.group("handle") + "." + index;
  }
}
