package com.etao.hadoop.hbase.queue.tasks;

import static com.etao.hadoop.hbase.queue.tasks.Limits.require;

import com.etao.hadoop.hbase.queue.PutOptions;
import com.etao.hadoop.hbase.queue.PutOptions.IfPending;
import com.etao.hadoop.hbase.queue.TaskPolicy;
import java.sql.Connection;
import java.time.Duration;
import java.time.Instant;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Objects;
import java.util.function.Consumer;

/** When a job runs, and under which key and name. Later changes do not affect a job that has been enqueued. */
public final class JobOptions {
  private static final int CRON_FIELDS = 5;

  String key;
  String name;
  IfPending ifPending;
  Duration delay;
  Instant deliverAt;
  String cron;
  String timeZone;
  Duration every;
  String idempotencyKey;
  Connection transaction;
  /** Null if the task's policy decides. */
  Boolean unique;
  final Map<String, String> headers = new LinkedHashMap<>();

  /**
   * Jobs with the same key run one at a time, in order, unless the subscriber has a higher {@code concurrency-per-key}. A missing or empty
   * key means the job's name. A job with neither runs in parallel with the rest of its task.
   */
  public JobOptions setKey(String key) {
    this.key = key.isEmpty() ? null : key;
    return this;
  }

  /** At most one job per key and name is pending, and {@link Tasks#cancel} cancels it. Without a time, it is due at once. */
  public JobOptions setName(String name) {
    this.name = Limits.checkName(name);
    return this;
  }

  /** Needs a name. The default is {@link IfPending#REPLACE}. */
  public JobOptions setIfPending(IfPending ifPending) {
    this.ifPending = Objects.requireNonNull(ifPending, "ifPending");
    return this;
  }

  /** Runs the job after this time, of up to 366 days. */
  public JobOptions setDelay(Duration delay) {
    require(!delay.isNegative() && delay.compareTo(Limits.MAX_DELAY) <= 0, "a delay is 0 to 366 days, not " + delay);
    this.delay = delay;
    return this;
  }

  /** Runs the job at this time, up to 366 days ahead. A time in the past means now. */
  public JobOptions setDeliverAt(Instant time) {
    require(time.isAfter(Instant.EPOCH) && !time.isAfter(Instant.now().plus(Limits.MAX_DELAY)), "a time is after 1970 and at most 366 days ahead, not " + time);
    deliverAt = time;
    return this;
  }

  /** Repeats a named job, as {@link PutOptions#setCron} does. Only the broker checks the contents of the fields. */
  public JobOptions setCron(String expression) {
    String trimmed = expression.trim();
    require(trimmed.startsWith("@") || trimmed.split("\\s+").length == CRON_FIELDS, "a cron expression has five fields, unlike '" + expression + "'");
    cron = expression;
    return this;
  }

  /** The IANA time zone of {@link #setCron}, such as {@code Europe/Berlin}. The default is UTC. */
  public JobOptions setTimeZone(String zone) {
    require(!zone.isEmpty(), "the time zone is empty");
    timeZone = zone;
    return this;
  }

  /** Repeats a named job at an interval from 1 second to 366 days. */
  public JobOptions setEvery(Duration interval) {
    require(interval.compareTo(Limits.MIN_INTERVAL) >= 0 && interval.compareTo(Limits.MAX_DELAY) <= 0, "an interval is 1 second to 366 days, not " + interval);
    every = interval;
    return this;
  }

  /** Adds a header to the job's message, such as {@code traceparent}. */
  public JobOptions setHeader(String header, String value) {
    headers.put(Objects.requireNonNull(header, "header"), Objects.requireNonNull(value, "value"));
    return this;
  }

  /**
   * An enqueue that repeats this key within the queue's {@link TasksBuilder#dedupWindow window} stores nothing, and is a duplicate. It must have the
   * same task, argument and options, apart from tracing headers. The key has 1 to 255 bytes, and excludes a name, a schedule and a transaction.
   *
   * <p>The repeat must have the same JSON. The SDK sorts the members of such a job's objects, but not its arrays, so use a list or a sorted set
   * instead of {@code Set.of}.
   */
  public JobOptions setIdempotencyKey(String key) {
    idempotencyKey = Limits.checkIdempotencyKey(key);
    return this;
  }

  /**
   * Puts the job into the outbox of this PostgreSQL connection instead of calling a broker, so that it runs only if the caller commits.
   * It excludes a name and a schedule. If the database fails, the cause of the enqueue's error is the {@code SQLException}.
   *
   * <p>The enqueue throws {@code IllegalArgumentException} in auto-commit mode. Turn auto-commit off, or in Spring pass
   * {@code DataSourceUtils.getConnection(dataSource)}. The job has no receipt and no id.
   */
  public JobOptions setTransaction(Connection connection) {
    transaction = Objects.requireNonNull(connection, "connection");
    return this;
  }

  /**
   * A unique job is skipped, with the reason {@code duplicate}, if an equal job has started after it was stored and has succeeded. Unique jobs
   * are equal if they have the same task, key, argument and headers, apart from tracing headers. Equal jobs never run at the same time.
   *
   * <p>Every enqueue is stored, and has its own id. This overrides the task's {@link TaskPolicy#withUnique policy}, and excludes a name and a
   * schedule. The order of an array matters, so use a list or a sorted set instead of {@code Set.of}.
   */
  public JobOptions setUnique(boolean unique) {
    this.unique = unique;
    return this;
  }

  boolean isUnique(TaskPolicy policy) {
    return unique == null ? policy.isUnique() : unique;
  }

  boolean isSchedule() {
    return cron != null || every != null;
  }

  boolean hasTime() {
    return delay != null || deliverAt != null || isSchedule();
  }

  /** Refuses options that do not fit together. */
  void check(TaskPolicy policy) {
    boolean isNamed = name != null || isSchedule();
    if (isNamed && isUnique(policy)) {
      String remedy = unique == null ? ", and this task's jobs are unique by default: call setUnique(false) on the options" : "";
      throw new IllegalArgumentException("a unique job cannot have a name or a schedule" + remedy);
    }
    require(idempotencyKey == null || (!isNamed && transaction == null), "an idempotency key excludes a name, a schedule and a transaction");
    require(transaction == null || !isNamed, "a transaction excludes a name and a schedule");
    require(delay == null || deliverAt == null, "a delay and a time cannot be combined");
    require(cron == null || every == null, "a cron expression and an interval cannot be combined");
    require(timeZone == null || cron != null, "a time zone needs a cron expression");
    require(name != null || (ifPending == null && !isSchedule()), "setIfPending, setCron and setEvery need a name");
  }

  JobOptions copy() {
    JobOptions copy = new JobOptions();
    copy.key = key;
    copy.name = name;
    copy.ifPending = ifPending;
    copy.delay = delay;
    copy.deliverAt = deliverAt;
    copy.cron = cron;
    copy.timeZone = timeZone;
    copy.every = every;
    copy.idempotencyKey = idempotencyKey;
    copy.transaction = transaction;
    copy.unique = unique;
    copy.headers.putAll(headers);
    return copy;
  }

  PutOptions toPutOptions() {
    PutOptions put = new PutOptions();
    ifSet(name, put::setName);
    ifSet(idempotencyKey, put::setIdempotencyKey);
    ifSet(ifPending, put::setIfPending);
    ifSet(delay, put::setDelay);
    ifSet(deliverAt, put::setDeliverAt);
    ifSet(cron, put::setCron);
    ifSet(timeZone, put::setTimeZone);
    ifSet(every, put::setEvery);
    return name != null && !hasTime() ? put.setDelay(Duration.ZERO) : put;
  }

  private static <V> void ifSet(V value, Consumer<V> setter) {
    if (value != null) {
      setter.accept(value);
    }
  }
}
