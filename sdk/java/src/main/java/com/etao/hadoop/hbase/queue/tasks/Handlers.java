package com.etao.hadoop.hbase.queue.tasks;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.etao.hadoop.hbase.queue.BusyException;
import com.etao.hadoop.hbase.queue.Message;
import com.etao.hadoop.hbase.queue.MessageListener;
import com.etao.hadoop.hbase.queue.RejectException;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;

/** Passes each job to the handler of its task. It is not changed once its worker has started. */
final class Handlers implements MessageListener {
  /** An unknown job waits for its own age, so that a backlog of them does not spin, and a new worker still gets it soon. */
  private static final long MIN_DEFERRAL_MS = 1000;
  private static final long MAX_DEFERRAL_MS = 30_000;

  private final Map<String, MessageListener> byTask = new HashMap<>();
  private TaskHook hook = (task, message, job) -> job.call();

  <T> void add(Task<T> task, TaskHandler.WithMessage<T> handler) {
    Limits.require(!has(task.getName()), "task " + task.getName() + " already has a handler");
    byTask.put(task.getName(), message -> run(task, handler, message));
  }

  void setHook(TaskHook hook) {
    this.hook = hook;
  }

  boolean has(String task) {
    return byTask.containsKey(task);
  }

  @Override
  public void onMessage(Message message) throws Exception {
    String task = new String(message.getTopic(), UTF_8);
    if (!has(task)) {
      long ageMs = System.currentTimeMillis() - message.getId().getTimestamp();
      throw new BusyException("unknown task " + task, Duration.ofMillis(Math.max(MIN_DEFERRAL_MS, Math.min(ageMs, MAX_DEFERRAL_MS))));
    } else if (!JsonSyntax.isObject(message.getValue())) {
      throw new RejectException("the value of task " + task + " is not a JSON object");
    }
    byTask.get(task).onMessage(message);
  }

  private <T> void run(Task<T> task, TaskHandler.WithMessage<T> handler, Message message) throws Exception {
    // An attempt that timed out or crashed its worker had no failure to turn into a rejection.
    if (message.getAttempt() > task.maxAttempts) {
      throw new RejectException("task " + task.getName() + " has used up its attempts (" + task.maxAttempts + ")");
    }
    try {
      hook.around(task.getName(), message, () -> {
        handler.run(task.read(message.getValue()), message);
        return null;
      });
    } catch (BusyException | RejectException verdict) {
      throw verdict;
    } catch (Exception | Error failure) {
      if (message.getAttempt() >= task.maxAttempts) {
        throw new RejectException(failure.toString(), failure);
      }
      throw failure;
    }
  }
}
