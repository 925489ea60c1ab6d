package com.etao.hadoop.hbase.queue.tasks;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.etao.hadoop.hbase.queue.BusyException;
import com.etao.hadoop.hbase.queue.Message;
import com.etao.hadoop.hbase.queue.MessageListener;
import com.etao.hadoop.hbase.queue.RejectException;
import com.etao.hadoop.hbase.queue.TaskPolicy;
import java.util.HashMap;
import java.util.Map;

/** Passes each job to the handler of its task. It is not changed once its worker has started. */
final class Handlers implements MessageListener {
  final Map<String, TaskPolicy> policies = new HashMap<>();
  private final Map<String, MessageListener> byTask = new HashMap<>();
  private TaskHook hook = (task, message, job) -> job.call();

  <T> void add(Task<T> task, TaskHandler.WithMessage<T> handler) {
    Limits.require(!has(task.getName()), "task " + task.getName() + " already has a handler");
    byTask.put(task.getName(), message -> run(task, handler, message));
    policies.put(task.getName(), task.policy);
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
      // The broker sends only the listed tasks. Any other job goes back without costing an attempt.
      throw new BusyException("unknown task " + task);
    } else if (message.getValue().length > 0 && !JsonSyntax.isObject(message.getValue())) {
      throw new RejectException("the value of task " + task + " is not a JSON object");
    }
    byTask.get(task).onMessage(message);
  }

  private <T> void run(Task<T> task, TaskHandler.WithMessage<T> handler, Message message) throws Exception {
    hook.around(task.getName(), message, () -> {
      handler.run(task.read(message.getValue()), message);
      return null;
    });
  }
}
