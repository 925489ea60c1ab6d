package com.etao.hadoop.hbase.queue.tasks;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.TaskPolicy;
import java.util.Objects;
import java.util.regex.Pattern;

/** The name, argument type and policy of a task, from {@link Tasks#define}. Enqueuing it needs no handler. Thread-safe. */
public final class Task<T> {
  private static final Pattern EMPTY_OBJECT = Pattern.compile("\\s*\\{\\s*}\\s*");

  final Tasks tasks;
  final TaskPolicy policy;
  private final String name;
  private final Class<T> type;

  Task(Tasks tasks, String name, Class<T> type, TaskPolicy policy) {
    this.tasks = tasks;
    this.name = name;
    this.type = type;
    this.policy = policy;
  }

  /** The name of the task, which is the topic of its jobs. */
  public String getName() {
    return name;
  }

  /** Enqueues a job that is due now and has a key of its own. */
  public Job enqueue(T argument) throws HQueueException {
    return enqueue(argument, new JobOptions());
  }

  /**
   * Enqueues a job, which is durable when this returns. It retries while the broker is unavailable, and stores the job at most once.
   *
   * <p>After a lost reply, an enqueue with a delay or an idempotency key is repeated for at most 90 s, so that it stays within the default
   * deduplication window.
   *
   * @throws IllegalArgumentException if the argument is not written as a JSON object or would arrive changed, or the options do not fit together
   * @throws HQueueException if the broker refuses the job, or stays unavailable. See {@link HQueueException#mayHaveTakenEffect}.
   */
  public Job enqueue(T argument, JobOptions options) throws HQueueException {
    return tasks.enqueue(job(argument, options));
  }

  /** Makes a job for {@link Tasks#enqueueMany}, without enqueuing it. */
  public Job job(T argument) {
    return job(argument, new JobOptions());
  }

  /** Like {@link #job(Object)}, with options. It checks them and the argument as {@link #enqueue(Object, JobOptions)} does. */
  public Job job(T argument, JobOptions options) {
    return new Job(this, write(argument), options);
  }

  private byte[] write(T argument) {
    if (type == Void.class) {
      return "{}".getBytes(UTF_8);
    }
    Objects.requireNonNull(argument, "argument");
    byte[] json;
    try {
      json = tasks.codec.write(argument);
    } catch (Exception error) {
      throw new IllegalArgumentException("cannot write the argument of task " + name + ": " + error, error);
    }
    if (!JsonSyntax.isObject(json)) {
      throw new IllegalArgumentException("the argument of task " + name + " must be written as a JSON object, but " + argument.getClass() + " is not");
    }
    String fault = tasks.lossyArguments ? null : ArgumentCheck.findFault(this, argument, json);
    if (fault != null) {
      throw new IllegalArgumentException("cannot write the argument of task " + name + ": " + fault);
    }
    return json;
  }

  T read(byte[] value) throws Exception {
    byte[] json = value.length == 0 ? "{}".getBytes(UTF_8) : value;
    if (type != Void.class) {
      return type.cast(tasks.codec.read(json, type));
    } else if (!EMPTY_OBJECT.matcher(new String(json, UTF_8)).matches()) {
      throw new IllegalArgumentException("task " + name + " takes no arguments");
    }
    return null;
  }

  @Override
  public String toString() {
    return "Task(" + name + ")";
  }
}
