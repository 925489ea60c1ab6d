package com.etao.hadoop.hbase.queue;

import java.util.Collections;
import java.util.List;
import org.apache.thrift.TException;
import org.apache.thrift.protocol.TProtocolException;

/** What a {@link Fetcher} has read from one partition. */
public final class Fetched {
  /** The subscriber's position, if the fetch named one. */
  MessageID committed;
  int partitionCount;
  private List<Message> messages = Collections.emptyList();
  private Bookmark next;
  private boolean hasGap;
  private boolean isRecreated;
  private long caughtUpMs = -1;
  private long remaining = -1;

  private Fetched() {}

  static Fetched read(Decoder in, Bookmark from) throws TException {
    Fetched fetched = new Fetched();
    MessageID next = null;
    long mark = Bookmark.UNKNOWN;
    while (in.nextField()) {
      switch (in.field()) {
        case FieldIds.FETCHED_MESSAGES: fetched.messages = Collections.unmodifiableList(in.list(Message::read)); break;
        case FieldIds.FETCHED_NEXT_ID: next = MessageID.read(in); break;
        case FieldIds.FETCHED_COMMITTED_ID: fetched.committed = MessageID.read(in); break;
        case FieldIds.FETCHED_DAMAGED: case FieldIds.FETCHED_GAPS: fetched.hasGap |= in.i64() > 0; break;
        case FieldIds.FETCHED_MARK: mark = in.i64(); break;
        case FieldIds.FETCHED_CAUGHT_UP_MS: fetched.caughtUpMs = in.i64(); break;
        case FieldIds.FETCHED_REMAINING: fetched.remaining = in.i64(); break;
        default: in.skip();
      }
    }
    if (next == null) {
      throw new TProtocolException("the reply to a fetch lacks its next id");
    }
    fetched.next = from.moveTo(next, mark);
    return fetched;
  }

  static Fetched empty(Bookmark next, boolean isRecreated) {
    Fetched fetched = new Fetched();
    fetched.next = next;
    fetched.isRecreated = isRecreated;
    return fetched;
  }

  /** The messages in order, or an empty list. */
  public List<Message> getMessages() {
    return messages;
  }

  /** Where to continue after all the messages. */
  public Bookmark getNext() {
    return next;
  }

  /** Where to continue after only the first {@code count} messages. */
  public Bookmark getNext(int count) {
    return count == messages.size() ? next : next.moveTo(messages.get(count).getId(), Bookmark.STORED);
  }

  /** Whether unread messages of any topic were skipped because they have expired, were dropped or truncated, or are damaged. */
  public boolean hasGap() {
    return hasGap;
  }

  /** Whether the bookmark belongs to another queue, such as an earlier one of this name. {@link #getNext()} is then the start of this queue. */
  public boolean isRecreated() {
    return isRecreated;
  }

  /** When the fetch reached the end of the partition, in milliseconds since 1970 UTC on the broker's clock, or -1 if it did not. */
  public long getCaughtUpMs() {
    return caughtUpMs;
  }

  /** How many messages of any topic follow, or -1 if that is unknown. */
  public long getRemaining() {
    return remaining;
  }

  /** How many partitions the queue had after the fetch. */
  public int getPartitionCount() {
    return partitionCount;
  }
}
