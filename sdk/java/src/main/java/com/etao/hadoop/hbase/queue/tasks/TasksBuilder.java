package com.etao.hadoop.hbase.queue.tasks;

import static com.etao.hadoop.hbase.queue.tasks.Limits.require;

import com.etao.hadoop.hbase.queue.HQueueClient;
import java.time.Duration;
import java.util.Objects;

/** The settings of {@link Tasks}. */
public final class TasksBuilder {
  final String queueName;
  final JsonCodec codec;
  HQueueClient client;
  int partitions = 4;
  Duration ttl;
  Duration retryFor = Duration.ofSeconds(30);
  Duration dedupWindow;
  boolean lossyArguments;

  TasksBuilder(String queueName, JsonCodec codec) {
    this.queueName = Objects.requireNonNull(queueName, "queueName");
    this.codec = Objects.requireNonNull(codec, "codec");
  }

  /** Uses this client, which the application closes. By default, a client is built from the environment on first use. */
  public TasksBuilder client(HQueueClient shared) {
    client = Objects.requireNonNull(shared, "client");
    return this;
  }

  /** The number of partitions, if the queue has to be created. Default: 4. */
  public TasksBuilder partitions(int count) {
    require(count >= 1 && count <= Short.MAX_VALUE, "a queue has 1 to " + Short.MAX_VALUE + " partitions, not " + count);
    partitions = count;
    return this;
  }

  /** How long finished jobs are kept. It also applies to an existing queue, unless it is shorter or an operator has set one. Default: 7 days. */
  public TasksBuilder ttl(Duration time) {
    require(time.getSeconds() >= 1, "a TTL is at least 1 second, not " + time);
    ttl = time;
    return this;
  }

  /** How long an idempotency key is remembered: from 2 minutes, the default, to 24 hours. It applies to an existing queue as {@link #ttl} does. */
  public TasksBuilder dedupWindow(Duration time) {
    require(time.compareTo(Limits.MIN_DEDUP_WINDOW) >= 0 && time.compareTo(Limits.MAX_DEDUP_WINDOW) <= 0,
        "a deduplication window is 2 minutes to 24 hours, not " + time);
    dedupWindow = time;
    return this;
  }

  /**
   * How long an enqueue or a cancellation retries while the broker is unavailable. Default: 30 s.
   *
   * <p>A try that is in progress when this time ends can add a few seconds. Choose a short time for web requests, so that they fail before their
   * own timeout. When a broker of a cluster is killed, the enqueues for its keys pause for about 10 seconds, so with a shorter time some of them
   * fail.
   */
  public TasksBuilder retryFor(Duration time) {
    require(!time.isNegative(), "a negative duration: " + time);
    retryFor = time;
    return this;
  }

  /**
   * Whether to enqueue an argument even if the codec would read a number back rounded, or NaN as a string. Default: false.
   *
   * <p>Without this setting, such an enqueue throws {@code IllegalArgumentException}. Everything else is up to the codec. Jackson keeps large
   * integers exact, but Gson by default reads every untyped number as a {@code double}.
   */
  public TasksBuilder lossyArguments(boolean allowed) {
    lossyArguments = allowed;
    return this;
  }

  /** Does not connect. */
  public Tasks build() {
    return new Tasks(this);
  }
}
