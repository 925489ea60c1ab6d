package com.etao.hadoop.hbase.queue;

import java.util.Collection;
import java.util.HashSet;
import java.util.Set;
import java.util.stream.Collectors;

/**
 * Decides how many partitions a round asks for. A broker holds the finished replies of a round while it forwards an earlier fetch, so
 * brokers that are short of memory can wait for each other until they answer BUSY. A round of one partition makes them hold nothing.
 */
final class RoundWidth {
  /** The partitions that have not been read to their end since a broker was busy. */
  private final Set<Short> behind = new HashSet<>();

  int of(Collection<Bookmark> from) {
    if (!behind.isEmpty()) {
      behind.retainAll(from.stream().map(Bookmark::getPartition).collect(Collectors.toSet()));
    }
    return behind.isEmpty() ? FetchRound.MAX_PARTITIONS : 1;
  }

  void record(short partition, boolean wasBusy, boolean hasMore) {
    if (wasBusy || (hasMore && !behind.isEmpty())) {
      behind.add(partition);
    } else {
      behind.remove(partition);
    }
  }
}
