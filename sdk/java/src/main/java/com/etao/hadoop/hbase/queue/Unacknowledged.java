package com.etao.hadoop.hbase.queue;

import java.util.HashMap;
import java.util.Map;
import java.util.NavigableMap;
import java.util.TreeMap;

/**
 * Messages that an abandoned push has consumed. When they come again they are acknowledged without running the listener, or else one
 * that is slower than {@code max-run-time} would never succeed. Forgetting a message is safe: it is then repeated.
 */
final class Unacknowledged {
  private static final long LIFETIME_MS = 600_000;
  private static final int MAX_PER_PARTITION = 100_000;

  private static final class Entry {
    final long expiresMs;
    /** It counts only in this epoch. In another, an older job of its key may have run again on another worker. */
    final long epoch;

    Entry(long expiresMs, long epoch) {
      this.expiresMs = expiresMs;
      this.epoch = epoch;
    }
  }

  /** The messages by partition and id. */
  private final Map<Short, NavigableMap<MessageID, Entry>> entries = new HashMap<>();

  void remember(Push push) {
    long now = Threads.nowMs();
    entries.values().forEach(ids -> ids.values().removeIf(entry -> entry.expiresMs <= now));
    NavigableMap<MessageID, Entry> ids = entries.computeIfAbsent(push.partition, absent -> new TreeMap<>());
    for (int index = push.reported; index < push.consumed && ids.size() < MAX_PER_PARTITION; index++) {
      ids.put(push.messages.get(index).getId(), new Entry(now + LIFETIME_MS, push.epoch));
    }
  }

  /** Returns how many messages at the start of a push are consumed already, and forgets them. */
  int take(Push push) {
    NavigableMap<MessageID, Entry> ids = entries.get(push.partition);
    if (ids == null) {
      return 0;
    }
    int count = 0;
    for (Message message : push.messages) {
      Entry entry = ids.remove(message.getId());
      if (entry == null || entry.epoch != push.epoch || entry.expiresMs <= Threads.nowMs()) {
        // This may be the start of a replay, which has to include the later messages.
        ids.tailMap(message.getId()).clear();
        break;
      }
      count++;
    }
    return count;
  }
}
