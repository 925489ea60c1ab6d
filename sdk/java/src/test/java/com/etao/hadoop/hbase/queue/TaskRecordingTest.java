package com.etao.hadoop.hbase.queue;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.etao.hadoop.hbase.queue.TaskFixtures.Mail;
import com.etao.hadoop.hbase.queue.tasks.EnqueueManyException;
import com.etao.hadoop.hbase.queue.tasks.Job;
import com.etao.hadoop.hbase.queue.tasks.JobOptions;
import com.etao.hadoop.hbase.queue.tasks.JsonCodec;
import com.etao.hadoop.hbase.queue.tasks.Recording;
import com.etao.hadoop.hbase.queue.tasks.Task;
import com.etao.hadoop.hbase.queue.tasks.Tasks;
import com.etao.hadoop.hbase.queue.tasks.Worker;
import java.math.BigDecimal;
import java.sql.Connection;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

class TaskRecordingTest {
  static final class Values {
    public Object untyped;
    public double typed = Double.NaN;

    static Values of(Object untyped) {
      Values values = new Values();
      values.untyped = untyped;
      return values;
    }
  }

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
  void recordsManyJobsUntilTheIterableFails() {
    Connection unusable = (Connection) java.lang.reflect.Proxy.newProxyInstance(getClass().getClassLoader(), new Class<?>[] {Connection.class},
        (proxy, method, arguments) -> null);
    Stream<Job> jobs = Stream.of(new JobOptions().setIdempotencyKey("once"), new JobOptions().setTransaction(unusable), new JobOptions().setCron("@daily"))
        .map(options -> mail.job(Mail.to("a"), options));
    EnqueueManyException error = assertThrows(EnqueueManyException.class, () -> tasks.enqueueMany(jobs::iterator));
    assertEquals(List.of(2L, List.of(), IllegalArgumentException.class), List.of(error.getTaken(), error.getFailures(), error.getCause().getClass()));
    assertEquals(2, recording.getJobs().size());
    assertEquals("once", recording.getJobs().get(0).getIdempotencyKey());
  }

  @Test
  void anArgumentArrivesUnchangedOrIsRefused() throws Exception {
    Task<Values> task = tasks.define("values", Values.class);
    List<Object> exact = List.of(9007199254740993L, 0.1 + 0.2, "NaN", "\ud83d\ude00", "\\ud800", "\ud800", "a\udc00");
    task.enqueue(Values.of(exact));
    assertEquals(exact, recording.getArguments(task).get(0).untyped);
    for (Object changed : List.of(Double.NaN, Map.of("a", Float.NEGATIVE_INFINITY), new BigDecimal("0.12345678901234567890"))) {
      assertThrows(IllegalArgumentException.class, () -> task.enqueue(Values.of(changed)), changed.toString());
    }
  }

  @Test
  void lossyArgumentsLetsTheCodecChangeAnArgument() throws Exception {
    try (Tasks lossy = TaskFixtures.builder("lossy").lossyArguments(true).build()) {
      Job job = lossy.define("values", Values.class).job(Values.of(Double.NaN));
      assertTrue(job.getMessage().getText().contains("\"untyped\":\"NaN\""));
    }
  }

  @Test
  void anIdempotentJobHasSortedMembers() {
    Values values = Values.of(List.of(2, Map.of("c", Map.of(), "b", "\",}", "a", List.of()), 1));
    Job job = tasks.define("values", Values.class).job(values, new JobOptions().setIdempotencyKey("once"));
    assertEquals("{\"typed\":\"NaN\",\"untyped\":[2,{\"a\":[],\"b\":\"\\\",}\",\"c\":{}},1]}", job.getMessage().getText());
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
