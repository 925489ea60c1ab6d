package com.etao.hadoop.hbase.queue;

import com.etao.hadoop.hbase.queue.tasks.JsonCodec;
import com.etao.hadoop.hbase.queue.tasks.Tasks;
import com.etao.hadoop.hbase.queue.tasks.TasksBuilder;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.util.concurrent.Callable;
import java.util.concurrent.FutureTask;

/** The tests of tasks are outside the package of the task layer, so they use it as an application does. */
final class TaskFixtures {
  private static final ObjectMapper MAPPER = new ObjectMapper();

  static final class Mail {
    public String to;

    static Mail to(String address) {
      Mail mail = new Mail();
      mail.to = address;
      return mail;
    }
  }

  private TaskFixtures() {}

  static TasksBuilder builder(String queue) {
    return Tasks.builder(queue, JsonCodec.of(MAPPER::writeValueAsBytes, MAPPER::readValue));
  }

  static <T> FutureTask<T> inBackground(Callable<T> call) {
    FutureTask<T> task = new FutureTask<>(call);
    Threads.named("test").newThread(task).start();
    return task;
  }
}
