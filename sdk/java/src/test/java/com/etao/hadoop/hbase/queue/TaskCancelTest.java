package com.etao.hadoop.hbase.queue;

import static com.etao.hadoop.hbase.queue.Fixtures.await;
import static com.etao.hadoop.hbase.queue.Fixtures.failure;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.TaskFixtures.Mail;
import com.etao.hadoop.hbase.queue.tasks.JobOptions;
import com.etao.hadoop.hbase.queue.tasks.Recording;
import com.etao.hadoop.hbase.queue.tasks.Task;
import com.etao.hadoop.hbase.queue.tasks.Tasks;
import com.etao.hadoop.hbase.queue.testing.TestBroker;
import java.time.Duration;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInfo;
import org.junit.jupiter.api.extension.RegisterExtension;

class TaskCancelTest {
  @RegisterExtension
  static final TestBroker BROKER = new TestBroker();
  private static final Duration HOUR = Duration.ofHours(1);

  private Proxy proxy;
  private HQueueClient client;
  private Tasks tasks;
  private Task<Mail> mail;

  @BeforeEach
  void connect(TestInfo test) throws Exception {
    proxy = new Proxy(BROKER.getAddress());
    client = HQueueClient.builder().connect(proxy.address()).buildClient();
    tasks = TaskFixtures.builder(test.getTestMethod().orElseThrow().getName()).client(client).build();
    mail = tasks.define("mail", Mail.class);
  }

  @AfterEach
  void disconnect() throws Exception {
    tasks.close();
    client.close();
    proxy.close();
  }

  private String enqueue(String to, JobOptions options) throws Exception {
    return mail.enqueue(Mail.to(to), options).jobId();
  }

  private void assertCancels(String id) throws Exception {
    assertTrue(tasks.cancelJob(id));
    JobStatus status = tasks.status(id);
    assertEquals(List.of("skipped", "cancelled"), List.of(status.getState(), status.getReason()));
    assertTrue(tasks.cancelJob(id), "a repeat has the same result");
  }

  @Test
  void stopsOnlyUnfinishedJobs() throws Exception {
    List<String> calls = new CopyOnWriteArrayList<>();
    JobOptions ordered = new JobOptions().setKey("k");
    String running = enqueue("running", ordered);
    tasks.worker().handle(mail, argument -> {
      calls.add(argument.to);
      if (argument.to.equals("running")) {
        new CountDownLatch(1).await();
      }
    }).start();
    await(() -> !calls.isEmpty());
    String queued = enqueue("queued", ordered);
    String last = enqueue("last", ordered);
    assertCancels(enqueue("scheduled", new JobOptions().setDelay(HOUR)));
    assertCancels(queued);
    assertCancels(running);
    await(() -> tasks.status(last).getState().equals("succeeded"));
    assertFalse(tasks.cancelJob(last));
    assertEquals(List.of("running", "last"), calls);
  }

  @Test
  void refusesABadId() throws Exception {
    enqueue("a", new JobOptions());
    assertThrows(IllegalArgumentException.class, () -> tasks.cancelJob(null));
    assertThrows(IllegalArgumentException.class, () -> tasks.cancelJob(""));
    failure(Code.INVALID, () -> tasks.cancelJob("trial"));
  }

  @Test
  void isRepeatedAfterALostReply() throws Exception {
    String id = enqueue("a", new JobOptions().setDelay(HOUR));
    proxy.dropsRepliesFrom = "cancelJob";
    FutureTask<Boolean> cancel = TaskFixtures.inBackground(() -> tasks.cancelJob(id));
    try (Queue direct = HQueue.builder("isRepeatedAfterALostReply").connect(BROKER.getAddress()).build()) {
      await(() -> direct.getJobStatus(id, "tasks").getState().equals("skipped"));
    }
    proxy.cut();
    assertTrue(cancel.get());
  }

  @Test
  void reportsAnUnknownMethod() throws Exception {
    String id = enqueue("a", new JobOptions());
    proxy.hidden = Set.of("cancelJob");
    failure(Code.UNSUPPORTED, () -> tasks.cancelJob(id));
  }

  @Test
  void aRecordingCancelsByIdAsABrokerDoes() throws Exception {
    cancelEachKind();
    Recording recording = tasks.record();
    List<String> given = cancelEachKind();
    assertEquals(given, recording.getJobCancellations());
  }

  /** Returns the ids that it has passed to cancelJob. */
  private List<String> cancelEachKind() throws Exception {
    String named = enqueue("a", new JobOptions().setName("trial").setDelay(HOUR));
    String schedule = enqueue("a", new JobOptions().setName("hourly").setEvery(HOUR));
    String unknown = "0-1798773434123-0";
    assertCancels(named);
    assertFalse(tasks.cancel("trial"));
    failure(Code.WRONG_STATE, () -> tasks.cancelJob(schedule));
    assertFalse(tasks.cancelJob(unknown));
    assertEquals("unknown", tasks.status(unknown).getState());
    return List.of(named, named, schedule, unknown);
  }
}
