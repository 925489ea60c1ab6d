package com.etao.hadoop.hbase.queue;

import static com.etao.hadoop.hbase.queue.Fixtures.await;
import static com.etao.hadoop.hbase.queue.Fixtures.failure;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.TaskFixtures.Mail;
import com.etao.hadoop.hbase.queue.tasks.JobOptions;
import com.etao.hadoop.hbase.queue.tasks.Task;
import com.etao.hadoop.hbase.queue.tasks.Tasks;
import com.etao.hadoop.hbase.queue.tasks.Worker;
import com.etao.hadoop.hbase.queue.testing.TestBroker;
import java.io.UncheckedIOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;
import java.util.OptionalLong;
import java.util.Set;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeoutException;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInfo;
import org.junit.jupiter.api.extension.RegisterExtension;

class TaskManagingTest {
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

  private String enqueueForLater() throws Exception {
    return mail.enqueue(Mail.to("a"), new JobOptions().setDelay(HOUR)).jobId();
  }

  private FutureTask<JobStatus> beginWait(String id) throws Exception {
    FutureTask<JobStatus> wait = TaskFixtures.inBackground(() -> tasks.awaitJob(id, HOUR));
    await(() -> proxy.connectionsThatCalled("awaitJob") > 0);
    return wait;
  }

  @Test
  void aListFetchesPagesAsItIsConsumed() throws Exception {
    tasks.worker().handle(tasks.define("other", Void.class), none -> { }).start();
    JobOptions keyed = new JobOptions().setKey("k");
    List<String> ids = tasks.enqueueManyWithIds(IntStream.range(0, 101).mapToObj(number -> mail.job(Mail.to("a"), keyed)).toList());
    await(() -> tasks.jobs("queued", "mail", "k").map(ListedJob::getJobId).toList().equals(ids));

    Iterator<ListedJob> jobs = tasks.jobs("queued").iterator();
    ListedJob first = jobs.next();
    assertEquals(List.of("mail", "k", "{\"to\":\"a\"}"), List.of(first.getTask(), first.getKey(), first.getArguments()));
    assertNotNull(first.getQueuedAt());
    proxy.hidden = Set.of("listJobsByState");
    UncheckedIOException error = assertThrows(UncheckedIOException.class, () -> jobs.forEachRemaining(job -> { }));
    assertEquals(Code.UNSUPPORTED, ((HQueueException) error.getCause()).getCode());
  }

  @Test
  void aWaitEndsAtItsTimeoutIfTheBrokerIsSilent() throws Exception {
    String id = enqueueForLater();
    proxy.dropsRepliesFrom = "awaitJob";
    assertInstanceOf(HQueueException.class, assertThrows(TimeoutException.class, () -> tasks.awaitJob(id, Duration.ZERO)).getCause());
  }

  @Test
  void aWaitSurvivesALostConnection() throws Exception {
    String id = enqueueForLater();
    FutureTask<JobStatus> wait = beginWait(id);
    proxy.cut();
    tasks.cancelJob(id);
    assertEquals("cancelled", wait.get().getReason());
  }

  @Test
  void anInterruptEndsAWaitOnBothKindsOfThread() throws Exception {
    String id = enqueueForLater();
    for (Thread.Builder kind : List.of(Thread.ofPlatform(), Thread.ofVirtual())) {
      int earlier = proxy.connectionsThatCalled("awaitJob");
      FutureTask<Boolean> staysInterrupted = new FutureTask<>(() -> {
        assertThrows(InterruptedException.class, () -> tasks.awaitJob(id, HOUR));
        return Thread.interrupted();
      });
      Thread waiter = kind.start(staysInterrupted);
      await(() -> proxy.connectionsThatCalled("awaitJob") > earlier);
      waiter.interrupt();
      assertFalse(staysInterrupted.get());
      assertEquals("scheduled", tasks.status(id).getState());
    }
  }

  @Test
  void closingTheClientEndsAWait() throws Exception {
    FutureTask<JobStatus> wait = beginWait(enqueueForLater());
    client.close();
    failure(Code.CLOSED, wait::get);
  }

  @Test
  void aRetryIsNotRepeatedAfterALostReply() throws Exception {
    String id = enqueueForLater();
    proxy.dropsRepliesFrom = "retryJob";
    FutureTask<Boolean> retry = TaskFixtures.inBackground(() -> tasks.retryJob(id));
    await(() -> proxy.dropsReplies);
    proxy.cut();
    assertTrue(failure(Code.CONNECTION_LOST, retry::get).mayHaveTakenEffect());
  }

  @Test
  void aRecordingAnswersWithoutABroker() throws Exception {
    tasks.record();
    String id = enqueueForLater();
    tasks.pause();
    tasks.unpause("mail");
    assertEquals(List.of(OptionalLong.of(0), OptionalLong.empty()), List.of(tasks.counts().getScheduled(), tasks.counts("mail").getScheduled()));
    assertEquals(0, tasks.jobs("scheduled").count());
    assertFalse(tasks.retryJob(id));
    assertEquals("unknown", tasks.awaitJob(id, HOUR).getState());
    assertEquals(0, proxy.openConnections());
  }

  @Test
  void aUnitTestChoosesTheAttempt() throws Exception {
    Task<Mail> once = tasks.define("once", Mail.class, 1);
    List<String> seen = new ArrayList<>();
    Worker worker = tasks.worker();
    for (Task<Mail> task : List.of(mail, once)) {
      worker.handle(task, (argument, message) -> seen.add(message.getAttempt() + " " + message.isLastAttempt()));
      worker.call(task, Mail.to("a"));
    }
    worker.call(mail, Mail.to("a"), 5, true);
    assertEquals(List.of("1 false", "1 true", "5 true"), seen);
  }
}
