package com.etao.hadoop.hbase.queue;

import java.time.Duration;

/** The messages that a subscriber has not consumed yet. */
public final class Lag {
  private final long messages;
  private final Duration age;
  private final boolean exact;

  Lag(long messages, Duration age, boolean exact) {
    this.messages = messages;
    this.age = age;
    this.exact = exact;
  }

  /** How many messages the subscriber has yet to consume. See also {@link #isExact}. */
  public long getMessages() {
    return messages;
  }

  /** The age of the oldest one, or zero if there is none. */
  public Duration getAge() {
    return age;
  }

  /** False if the count is an upper bound, or leaves out partitions that are offline. */
  public boolean isExact() {
    return exact;
  }

  @Override
  public String toString() {
    return "Lag(" + (exact ? "" : "about ") + messages + " messages, " + age.toMillis() + " ms)";
  }
}
