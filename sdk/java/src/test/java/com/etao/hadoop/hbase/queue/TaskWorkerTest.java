package com.etao.hadoop.hbase.queue;

import static com.etao.hadoop.hbase.queue.Fixtures.await;
import static com.etao.hadoop.hbase.queue.Fixtures.failure;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.HQueueSubscriber.State;
import com.etao.hadoop.hbase.queue.TaskFixtures.Mail;
import com.etao.hadoop.hbase.queue.tasks.Job;
import com.etao.hadoop.hbase.queue.tasks.JobOptions;
import com.etao.hadoop.hbase.queue.tasks.Task;
import com.etao.hadoop.hbase.queue.tasks.Tasks;
import com.etao.hadoop.hbase.queue.tasks.Worker;
import com.etao.hadoop.hbase.queue.testing.TestBroker;
import java.lang.reflect.Field;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.FutureTask;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInfo;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.io.TempDir;
import org.slf4j.MDC;
import org.slf4j.helpers.BasicMDCAdapter;

class TaskWorkerTest {
  @RegisterExtension
  static final TestBroker BROKER = new TestBroker();

  private final List<String> ran = new CopyOnWriteArrayList<>();
  private final CapturedLog log = new CapturedLog();
  private HQueueClient client;
  private String name;
  private Queue queue;
  private Tasks tasks;
  private Task<Mail> mail;

  /** A worker whose job ends only when it drains. */
  static final class Program {
    private Program() {}

    public static void main(String[] arguments) throws Exception {
      Tasks tasks = TaskFixtures.builder(arguments[0]).build();
      tasks.worker().handle(tasks.define("mail", Mail.class), (argument, message) -> {
        System.out.println("the job has begun");
        await(message::isStopping);
        // A launcher may forward a signal that the whole process group has already received.
        new ProcessBuilder("sh", "-c", "kill -TERM " + ProcessHandle.current().pid()).start().waitFor();
      }).run();
    }
  }

  @BeforeEach
  void connect(TestInfo test) throws Exception {
    name = test.getTestMethod().orElseThrow().getName();
    client = HQueueClient.builder().connect(BROKER.getAddress()).buildClient();
    queue = client.queue(name);
    tasks = TaskFixtures.builder(name).client(client).partitions(1).build();
    mail = tasks.define("mail", Mail.class);
  }

  @AfterEach
  void disconnect() throws Exception {
    try (log; HQueueClient closing = client) {
      tasks.close();
    }
  }

  private Worker mailer() {
    return tasks.worker().handle(mail, argument -> ran.add(argument.to));
  }

  private void awaitState(String state, PutResult put) throws Exception {
    await(() -> queue.explain(put).getSubscribers().get("tasks").getState().equals(state));
  }

  @Test
  void aKeyRunsAsManyJobsAsItsLimit() throws Exception {
    CountDownLatch gate = new CountDownLatch(1);
    for (int n = 0; n < 6; n++) {
      mail.enqueue(Mail.to("acme"), new JobOptions().setKey("acme"));
    }
    tasks.worker().setOption("concurrency-per-key", "3").handle(mail, argument -> {
      ran.add(argument.to);
      gate.await();
    }).start();
    await(() -> ran.size() >= 3);
    mail.enqueue(Mail.to("globex"), new JobOptions().setKey("globex"));
    await(() -> ran.contains("globex"));
    assertEquals(List.of("acme", "acme", "acme", "globex"), ran);
    gate.countDown();
    await(() -> ran.size() == 7);
    assertTrue(BROKER.run("definitions", name).contains("keyless = \"parallel\""));
  }

  @Test
  void aJobPassesTheBacklogOfAnotherTask() throws Exception {
    Task<Mail> reset = tasks.define("reset", Mail.class);
    for (int n = 0; n < 100; n++) {
      mail.enqueue(Mail.to("a"));
    }
    reset.enqueue(Mail.to("a"));
    tasks.worker().setConcurrency(2).handle(reset, argument -> ran.add("reset")).handle(mail, argument -> {
      ran.add("mail");
      // Quick jobs could all fit into one batch.
      Thread.sleep(100);
    }).start();
    await(() -> ran.contains("reset"));
    assertTrue(ran.indexOf("reset") < 50, ran.indexOf("reset") + " jobs went first");
  }

  @Test
  void missingSchedulesAreDeclaredAfterAReconnection() throws Exception {
    Task<Void> changed = tasks.define("changed", Void.class);
    JobOptions daily = new JobOptions().setCron("0 3 * * *");
    mailer().schedule(changed, null, daily).schedule(mail, Mail.to("a"), daily).start();
    BROKER.run("disable", name);
    BROKER.run("drop", name, "--yes");
    changed.enqueue(null, new JobOptions().setName("changed").setCron("0 5 * * *"));
    await(() -> queue.listSchedules(null, 10).size() == 2);
    assertEquals(Map.of("changed", "0 5 * * *", "mail", "0 3 * * *"),
        queue.listSchedules(null, 10).stream().collect(Collectors.toMap(Schedule::getName, Schedule::getCron)));
  }

  @Test
  void aWorkerWaitsForTheBrokerUntilItIsClosed() throws Exception {
    Worker impatient = mailer();
    Worker patient = mailer().schedule(mail, Mail.to("scheduled"), new JobOptions().setEvery(Duration.ofHours(1)).setDelay(Duration.ZERO));
    BROKER.kill();
    try {
      FutureTask<Void> run = TaskFixtures.inBackground(() -> {
        impatient.run();
        return null;
      });
      await(() -> !log.linesWith(name + " is waiting for the broker").isEmpty());
      impatient.close();
      run.get();
      patient.start();
      assertEquals(List.of(State.STOPPED, State.CONNECTING), List.of(impatient.getState(), patient.getState()));
      assertEquals(Code.UNREACHABLE, patient.getLastError().getCode());
    } finally {
      BROKER.start();
    }
    await(() -> ran.contains("scheduled"));
  }

  @Test
  void aPermanentErrorFailsAtOnce() throws Exception {
    mail.enqueue(Mail.to("a"));
    failure(Code.INVALID, mailer().setOption("max-atempts", "3")::run);
    Worker worker = mailer().schedule(mail, Mail.to("a"), new JobOptions().setCron("61 * * * *"));
    failure(Code.INVALID, worker::start);
    assertEquals(State.STOPPED, worker.getState());
    assertEquals(List.of(), ran);
  }

  @Test
  void obsoleteSchedulesAreReportedAndKept() throws Exception {
    JobOptions daily = new JobOptions().setCron("0 3 * * *").setTimeZone("Europe/Berlin");
    Task<Void> dropped = tasks.define("dropped", Void.class);
    Task<Void> kept = tasks.define("kept", Void.class);
    try (Worker old = tasks.worker().schedule(dropped, null, daily).schedule(kept, null, daily)) {
      old.start();
    }
    mail.enqueue(Mail.to("a"), new JobOptions().setKey("acme").setName("mail").setEvery(Duration.ofHours(1)));
    queue.put(new Message("removed", "{}"), new PutOptions().setName("any").setEvery(Duration.ofHours(2)));
    mailer().handle(dropped, none -> { }).handle(kept, none -> { }).schedule(kept, null, daily).start();
    await(() -> !log.linesWith("for the tasks [dropped, removed]:").isEmpty());
    List<Schedule> firstPage = queue.listSchedules(null, 3);
    List<Schedule> all = new ArrayList<>(firstPage);
    all.addAll(queue.listSchedules(firstPage.get(2), 3));
    assertEquals(List.of("any", "dropped", "kept", "mail"), all.stream().map(Schedule::getName).sorted().collect(Collectors.toList()));
  }

  @Test
  void aJobInheritsNeitherTheLoggingContextNorTheInterruptFlag() throws Exception {
    // The MDC of slf4j-simple stores nothing.
    Field adapter = MDC.class.getDeclaredField("mdcAdapter");
    adapter.setAccessible(true);
    adapter.set(null, new BasicMDCAdapter());
    // This many quick jobs of one key arrive in batches.
    int count = 200;
    tasks.enqueueMany(Stream.generate(() -> mail.job(Mail.to("a"), new JobOptions().setKey("k"))).limit(count)::iterator);
    tasks.worker().setConcurrency(1).handle(mail, argument -> {
      ran.add(MDC.get("user") + " " + Thread.currentThread().isInterrupted());
      MDC.put("user", argument.to);
      Thread.currentThread().interrupt();
    }).start();
    await(() -> ran.size() >= count);
    assertEquals(Set.of("null false"), Set.copyOf(ran));
  }

  @Test
  void sigtermDrainsARunningWorker(@TempDir Path directory) throws Exception {
    Job job = mail.enqueue(Mail.to("a"));
    Path output = directory.resolve("output");
    Process program = Fixtures.java(System.getProperty("java.class.path"), output, "-Dhqueue.connect=" + BROKER.getAddress(),
        Program.class.getName(), name).start();
    try {
      await(() -> !program.isAlive() || Files.readString(output).contains("the job has begun"));
      program.destroy();
      assertEquals(143, program.waitFor(), Files.readString(output));
    } finally {
      program.destroyForcibly();
    }
    awaitState("delivered", job.getReceipt());
  }
}
