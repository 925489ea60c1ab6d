package com.etao.hadoop.hbase.queue;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.concurrent.Executor;
import java.util.function.Consumer;
import org.apache.thrift.TException;

/** What a subscriber or pull consumer reads, and how. Later changes do not affect one that has been created. */
public final class Subscription {
  final String name;
  final Set<Short> partitions = new TreeSet<>();
  final List<byte[]> topics = new ArrayList<>();
  Filter filter = Filter.NONE;
  int concurrency = 16;
  boolean concurrencyIsDefault = true;
  Executor executor;
  int drainTimeoutMs = 30_000;
  /** Null outside the task layer. */
  Map<String, TaskPolicy> tasks;
  /** The tasks for which the worker's code declares a schedule. */
  private Set<String> scheduledTasks = Collections.emptySet();
  /** Null unless this describes the slots of one task. */
  String mainWorkerId;
  /** Null unless hung jobs stop the subscriber. */
  Consumer<String> onHungJob;
  boolean stopsAtFirstHang;
  private final Map<Short, MessageID> partitionStarts = new TreeMap<>();
  private final Map<String, byte[]> options = new TreeMap<>();
  private String start;

  /** Subscribes to the topics that the operator has set, or to all. Processes that use the same name share the messages. */
  public Subscription(String name) {
    this.name = Objects.requireNonNull(name, "name");
  }

  /** Subscribes to these topics. A null or empty set names none, as in {@link #Subscription(String)}. */
  public Subscription(String name, Set<String> topics) {
    this(name);
    if (topics != null) {
      topics.forEach(topic -> this.topics.add(topic.getBytes(UTF_8)));
    }
  }

  /**
   * Selects the topics that start with one of these prefixes, in addition to those that are named in full. An existing subscriber must
   * have the same topics, prefixes and headers.
   */
  public Subscription topicPrefixes(String... prefixes) {
    filter = filter.withPrefixes(prefixes);
    return this;
  }

  /** Selects only messages whose header has exactly this value. An existing subscriber must have the same filter. */
  public Subscription match(String header, String value) {
    filter = filter.withHeader(header, value);
    return this;
  }

  /** Reads only these partitions. A new subscriber starts each at its id or, if that is null, at {@link #setStart the start}. */
  public Subscription addPartitions(Set<Pair<Short, MessageID>> added) {
    for (Pair<Short, MessageID> partition : added) {
      partitions.add(partition.getFirst());
      if (partition.getSecond() != null) {
        partitionStarts.put(partition.getFirst(), partition.getSecond());
      }
    }
    return this;
  }

  /**
   * Where a new subscriber starts: {@code earliest}, {@code latest}, {@code -10m}, an RFC 3339 time or an id. By default, a queue's first
   * subscriber starts at {@code earliest} unless it filters by headers, and later ones at {@code latest}.
   */
  public Subscription setStart(String position) {
    start = position;
    return this;
  }

  /**
   * Sets an option of {@code hqueue add_subscriber}, such as {@code ordering} to {@code key}. It also applies to an existing subscriber,
   * unless an operator has set it or it loosens the order. The subscriber then logs a warning with the command that applies it.
   */
  public Subscription setOption(String option, String value) {
    options.put(option, value.getBytes(UTF_8));
    return this;
  }

  /** How many listener calls run at a time, 1 to 10,000. Default: the subscriber's {@code connections} option if that is a number, or 16. */
  public Subscription setConcurrency(int calls) {
    if (calls < 1 || calls > Dispatcher.MAX_CONCURRENCY) {
      throw new IllegalArgumentException("the concurrency is 1 to " + Dispatcher.MAX_CONCURRENCY + ", not " + calls);
    }
    concurrency = calls;
    concurrencyIsDefault = false;
    return this;
  }

  /** Runs the listeners on this executor instead of the client's threads. Subscribers that share it take turns, and none shuts it down. */
  public Subscription setExecutor(Executor listenerExecutor) {
    executor = listenerExecutor;
    return this;
  }

  /** How long {@link HQueueSubscriber#stop} waits for listeners and brokers. Default: 30 s. */
  public Subscription setDrainTimeout(Duration timeout) {
    drainTimeoutMs = Threads.millis(timeout);
    return this;
  }

  /**
   * Takes only the jobs of these tasks, and gives a new subscriber the broker's defaults for tasks. {@code scheduled} names the tasks
   * for which the code declares a schedule. It is public only because the task layer is another package.
   *
   * @hidden
   */
  public Subscription forTasks(Map<String, TaskPolicy> policies, Set<String> scheduled) {
    tasks = new TreeMap<>(policies);
    scheduledTasks = new TreeSet<>(scheduled);
    return this;
  }

  /**
   * Stops the subscriber when a job hangs in the last free slot, or in any slot, after passing its task to a callback that must not block.
   * It is public only because the task layer is another package.
   *
   * @hidden
   */
  public Subscription stopOnHungJob(Consumer<String> callback, boolean inAnySlot) {
    stopsAtFirstHang = inAnySlot;
    onHungJob = callback;
    return this;
  }

  String optionOrEmpty(String option) {
    return new String(options.getOrDefault(option, new byte[0]), UTF_8);
  }

  Subscription copy() {
    Subscription copy = new Subscription(name).setStart(start).setConcurrency(concurrency).setExecutor(executor);
    copy.concurrencyIsDefault = concurrencyIsDefault;
    copy.drainTimeoutMs = drainTimeoutMs;
    copy.topics.addAll(topics);
    copy.filter = filter;
    copy.tasks = tasks;
    copy.scheduledTasks = scheduledTasks;
    copy.mainWorkerId = mainWorkerId;
    copy.onHungJob = onHungJob;
    copy.stopsAtFirstHang = stopsAtFirstHang;
    copy.partitions.addAll(partitions);
    copy.partitionStarts.putAll(partitionStarts);
    copy.options.putAll(options);
    return copy;
  }

  /** The same subscription for a queue that has been created again, all of whose messages are new. */
  Subscription fromEarliest() {
    Subscription copy = copy().setStart("earliest");
    copy.partitionStarts.clear();
    return copy;
  }

  /** By task, a subscription for each task that has its own slots. */
  Map<String, Subscription> reservations(String mainId) {
    Map<String, Subscription> reservations = new TreeMap<>();
    if (tasks != null) {
      tasks.forEach((task, policy) -> policy.slots().ifPresent(slots -> {
        Subscription reserved = copy().setConcurrency(slots).forTasks(Collections.singletonMap(task, policy), scheduledTasks);
        reserved.mainWorkerId = mainId;
        reservations.put(task, reserved);
      }));
    }
    return reservations;
  }

  /** A task's own slots do not count towards the client's limit, because they must never wait for another task. */
  boolean usesClientThreads() {
    return executor == null && mainWorkerId == null;
  }

  /** {@code queueId} is null in the first registration. */
  void writeRegistration(Encoder out, int connections, String queueId) throws TException {
    out.string(FieldIds.REGISTRATION_SUBSCRIBER, name)
        .string(FieldIds.REGISTRATION_ADDRESS, "")
        .binaries(FieldIds.REGISTRATION_TOPICS, topics)
        .i16s(FieldIds.REGISTRATION_PARTITIONS, partitions)
        .string(FieldIds.REGISTRATION_START_POSITION, start)
        .mapByPartition(FieldIds.REGISTRATION_PARTITION_START_POSITIONS, partitionStarts)
        .string(FieldIds.REGISTRATION_CONNECTIONS, Integer.toString(connections))
        .bool(FieldIds.REGISTRATION_CONNECTIONS_IS_DEFAULT, concurrencyIsDefault)
        .string(FieldIds.REGISTRATION_QUEUE_ID, queueId)
        .string(FieldIds.REGISTRATION_MAIN_WORKER_ID, mainWorkerId)
        .bool(FieldIds.REGISTRATION_RUNS_TASKS, tasks != null)
        .mapByName(FieldIds.REGISTRATION_OPTIONS, options);
    filter.write(out, FieldIds.REGISTRATION_FILTER);
    if (tasks != null) {
      Map<String, TaskPolicy> listed = new TreeMap<>(tasks);
      if (mainWorkerId == null) {
        listed.values().removeIf(policy -> policy.slots().isPresent());
      }
      out.structs(FieldIds.REGISTRATION_TASKS, listed.entrySet(), task -> task.getValue().toWire(task.getKey()));
      out.structs(FieldIds.REGISTRATION_SCHEDULES, scheduledTasks, Subscription::declaredSchedule);
    }
  }

  private static Encoder.Fields declaredSchedule(String task) {
    return out -> out.string(FieldIds.DECLARED_SCHEDULE_TOPIC, task)
        .string(FieldIds.DECLARED_SCHEDULE_NAME, task)
        .string(FieldIds.DECLARED_SCHEDULE_KEY, task);
  }

  /** Adds the subscriber to the queue, unless it exists. */
  void create(Caller connection, String queue) throws HQueueException {
    if (!partitionStarts.isEmpty()) {
      throw new HQueueException(Code.INVALID, "a start id per partition cannot be combined with pulling: use setStart");
    }
    Encoder.Fields spec = out -> filter.write(out, FieldIds.SUBSCRIBER_SPEC_FILTER)
        .string(FieldIds.SUBSCRIBER_SPEC_NAME, name)
        .binaries(FieldIds.SUBSCRIBER_SPEC_ADDRESSES, Collections.emptyList())
        .binaries(FieldIds.SUBSCRIBER_SPEC_TOPICS, topics)
        .i16s(FieldIds.SUBSCRIBER_SPEC_PARTITIONS, partitions)
        .string(FieldIds.SUBSCRIBER_SPEC_START_POSITION, start)
        .mapByName(FieldIds.SUBSCRIBER_SPEC_OPTIONS, options)
        .bool(FieldIds.SUBSCRIBER_SPEC_FROM_CONSUMER, true);
    try {
      connection.call(filter.method("addSubscriber"),
          out -> out.string(FieldIds.ADD_SUBSCRIBER_ARGS_QUEUE_NAME, queue)
              .struct(FieldIds.ADD_SUBSCRIBER_ARGS_SPEC, spec),
          null);
    } catch (HQueueException error) {
      if (error.getCode() != Code.EXISTS) {
        throw error;
      }
    }
  }
}
