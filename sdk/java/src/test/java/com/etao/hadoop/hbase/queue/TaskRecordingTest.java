package com.etao.hadoop.hbase.queue;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.etao.hadoop.hbase.queue.TaskFixtures.Mail;
import com.etao.hadoop.hbase.queue.tasks.Job;
import com.etao.hadoop.hbase.queue.tasks.JobOptions;
import com.etao.hadoop.hbase.queue.tasks.JsonCodec;
import com.etao.hadoop.hbase.queue.tasks.Recording;
import com.etao.hadoop.hbase.queue.tasks.Task;
import com.etao.hadoop.hbase.queue.tasks.Tasks;
import com.etao.hadoop.hbase.queue.tasks.Worker;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Collectors;
import org.junit.jupiter.api.Test;

class TaskRecordingTest {
  private final Tasks tasks = TaskFixtures.builder("jobs").build();
  private final Task<Mail> mail = tasks.define("mail", Mail.class);
  private final Recording recording = tasks.record();

  @Test
  void recordsEnqueuesAndCancellations() throws Exception {
    JobOptions options = new JobOptions().setKey("acme").setName("trial").setDelay(Duration.ofDays(14));
    mail.enqueue(Mail.to("a"), options);
    options.setKey("changed");
    tasks.define("report", Void.class).enqueue(null, new JobOptions().setName("nightly").setCron("@daily"));
    Job first = recording.getJobs().get(0);
    assertEquals(List.of("mail", "acme", "trial", Duration.ofDays(14)), List.of(first.getTask(), first.getKey(), first.getName(), first.getDelay()));
    assertEquals("{}", recording.getJobs().get(1).getMessage().getText());
    assertEquals(List.of("a"), recording.getArguments(mail).stream().map(argument -> argument.to).collect(Collectors.toList()));
    assertEquals(List.of(false, true, false, true),
        List.of(tasks.cancel("trial"), tasks.cancel("trial", "acme"), tasks.cancel("trial", "acme"), tasks.cancel("nightly")));
    assertEquals("trial", recording.getCancellations().get(0).getKey());
    assertThrows(IllegalStateException.class, tasks::record);
    recording.close();
    assertEquals(List.of(), tasks.record().getJobs());
  }

  @Test
  void refusesMistakes() {
    Duration hour = Duration.ofHours(1);
    Worker worker = tasks.worker().handle(mail, argument -> { });
    List<Fixtures.Action> mistakes = List.of(
        () -> tasks.define("mail", Void.class),
        () -> tasks.define("", Void.class),
        () -> tasks.define("never", Void.class, 0),
        () -> tasks.define("text", String.class).enqueue("not an object"),
        () -> tasks.cancel(""),
        () -> new TaskPolicy().withExpires(Duration.ZERO),
        () -> mail.enqueue(Mail.to("a"), new JobOptions().setEvery(hour)),
        () -> mail.enqueue(Mail.to("a"), new JobOptions().setDelay(hour).setDeliverAt(Instant.now())),
        () -> mail.enqueue(Mail.to("a"), new JobOptions().setDelay(Duration.ofDays(367))),
        () -> mail.enqueue(Mail.to("a"), new JobOptions().setName("n").setDelay(hour).setKey("k".repeat(1025))),
        () -> mail.enqueue(Mail.to("a"), new JobOptions().setName("n").setCron("0 0 3 * * *")),
        () -> worker.handle(mail, argument -> { }),
        () -> worker.schedule(mail, Mail.to("a"), new JobOptions().setDelay(hour)),
        () -> worker.schedule(mail, Mail.to("a"), new JobOptions().setEvery(hour).setKey("k")));
    mistakes.forEach(mistake -> assertThrows(IllegalArgumentException.class, mistake::run, "mistake " + mistakes.indexOf(mistake)));
    assertEquals(List.of(), recording.getJobs());
  }

  @Test
  void onlyJsonObjectsAreArguments() throws Exception {
    Tasks verbatim = Tasks.builder("jobs", JsonCodec.of(argument -> argument.toString().getBytes(UTF_8), (json, type) -> null)).build();
    Task<String> task = verbatim.define("raw", String.class);
    verbatim.record();
    for (String json : List.of("{}", " {\"a\" : [1, -0.5e+3, true, null, {}, []], \"\\u00e9\\n\\\"\": {\"b\": \"\u00e9\"}}\n",
        "{\"a\":" + "[".repeat(100_000) + "]".repeat(100_000) + "}")) {
      assertEquals(json, task.enqueue(json).getMessage().getText());
    }
    for (String json : List.of("", "null", "[]", "{", "{} {}", "{,}", "{\"a\"}", "{\"a\":1,}", "{\"a\":[1,]}", "{\"a\":[1}}", "{\"a\":01}", "{a:1}",
        "{\"a\":\"\\x\"}", "{\"a\":\"\n\"}", "{\"a\":{} \"b\":1}", "{\"a\":NaN}")) {
      assertThrows(IllegalArgumentException.class, () -> task.enqueue(json), json);
    }
  }

  @Test
  void aTaskIsCalledDirectlyInsideTheHook() throws Exception {
    List<String> steps = new ArrayList<>();
    Worker worker = tasks.worker().handle(mail, (argument, message) -> steps.add(argument.to + message.getAttempt()));
    worker.setHook((task, message, job) -> {
      steps.add(task);
      job.call();
      steps.add("after");
    });
    worker.call(mail, Mail.to("a"));
    assertEquals(List.of("mail", "a1", "after"), steps);
  }
}
