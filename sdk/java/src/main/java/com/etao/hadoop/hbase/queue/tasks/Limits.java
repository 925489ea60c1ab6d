package com.etao.hadoop.hbase.queue.tasks;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Duration;

/** The broker's fixed limits. They are checked here as well, so that a recording refuses what the broker would. */
final class Limits {
  static final Duration MAX_DELAY = Duration.ofDays(366);
  static final Duration MIN_INTERVAL = Duration.ofSeconds(1);
  /** A broker allows less, but an enqueue relies on this much for its own repeats. */
  static final Duration MIN_DEDUP_WINDOW = Duration.ofMinutes(2);
  static final Duration MAX_DEDUP_WINDOW = Duration.ofHours(24);
  private static final int MAX_NAME_BYTES = 255;
  private static final int MAX_NAMED_KEY_BYTES = 1024;

  private Limits() {}

  /** Checks the name of a task or of a job. */
  static String checkName(String name) {
    require(!name.isEmpty() && name.getBytes(UTF_8).length <= MAX_NAME_BYTES, "a name has 1 to " + MAX_NAME_BYTES + " bytes");
    return name;
  }

  static String checkIdempotencyKey(String key) {
    require(!key.isEmpty() && key.getBytes(UTF_8).length <= MAX_NAME_BYTES, "an idempotency key has 1 to " + MAX_NAME_BYTES + " bytes");
    require(UTF_8.newEncoder().canEncode(key), "the idempotency key is not valid Unicode");
    return key;
  }

  /** Only a broker checks the form of the id, so that later versions can add forms. */
  static void checkJobId(String jobId) {
    require(jobId != null && !jobId.isEmpty(), "the job id is null or empty: a job in a transaction has one only in its handler");
  }

  /** Returns the key of a named job, which is its name unless it has another. */
  static String keyOfNamed(String name, String key) {
    checkName(name);
    if (key == null || key.isEmpty()) {
      return name;
    }
    require(key.getBytes(UTF_8).length <= MAX_NAMED_KEY_BYTES, "the key of a named job has at most " + MAX_NAMED_KEY_BYTES + " bytes");
    return key;
  }

  static void require(boolean condition, String fault) {
    if (!condition) {
      throw new IllegalArgumentException(fault);
    }
  }
}
