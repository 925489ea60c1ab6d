package com.etao.hadoop.hbase.queue;

import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.IntPredicate;

/** Knows how many partitions a queue of jobs has, and which of them are up. Thread-safe. */
final class Placement {
  private final Map<Integer, Long> avoidedUntilMs = new HashMap<>();
  private List<String> owners = Collections.emptyList();
  private boolean lacksOwner;
  private boolean isOutdated = true;
  private long expiresMs;
  /** The random start spreads the jobs of processes that enqueue only one. */
  private int lastPicked = ThreadLocalRandom.current().nextInt(Short.MAX_VALUE);

  /** 0 until the first lookup. */
  synchronized int count() {
    return owners.size();
  }

  /** An old count does no harm to jobs without a key. */
  synchronized boolean needsLookup(boolean placesKeys) {
    return isOutdated || ((placesKeys || lacksOwner) && Threads.nowMs() >= expiresMs);
  }

  synchronized void setOwners(List<String> current) {
    owners = current;
    lacksOwner = current.contains("");
    isOutdated = false;
    expiresMs = Threads.nowMs() + Routes.COUNT_MS;
  }

  synchronized void succeeded(PutResult result) {
    if (result.partitions != owners.size()) {
      isOutdated |= result.partitions != 0;
    } else if (!lacksOwner) {
      expiresMs = Threads.nowMs() + Routes.COUNT_MS;
    }
  }

  synchronized void failed(int partition, HQueueException error) {
    isOutdated = true;
    if (partition != PutOptions.ANY_PARTITION && error.isRetryable()) {
      avoidedUntilMs.put(partition, Threads.nowMs() + Routes.AVOID_MS);
    }
  }

  /** Takes the partitions in turn. It avoids those that have failed and, if it can, the others of their owners. */
  synchronized short pick() {
    avoidedUntilMs.entrySet().removeIf(entry -> entry.getKey() >= owners.size() || entry.getValue() <= Threads.nowMs());
    Set<String> suspects = new HashSet<>();
    for (int partition : avoidedUntilMs.keySet()) {
      suspects.add(owners.get(partition));
    }
    IntPredicate isUp = partition -> !owners.get(partition).isEmpty() && !avoidedUntilMs.containsKey(partition);
    if (!advanceTo(isUp.and(partition -> !suspects.contains(owners.get(partition)))) && !advanceTo(isUp)) {
      advanceTo(partition -> true);
    }
    return (short) lastPicked;
  }

  private boolean advanceTo(IntPredicate isWanted) {
    for (int step = 1; step <= owners.size(); step++) {
      int partition = (lastPicked + step) % owners.size();
      if (isWanted.test(partition)) {
        lastPicked = partition;
        return true;
      }
    }
    return false;
  }
}
