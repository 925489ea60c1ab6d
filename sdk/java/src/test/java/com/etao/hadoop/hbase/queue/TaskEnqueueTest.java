package com.etao.hadoop.hbase.queue;

import static com.etao.hadoop.hbase.queue.Fixtures.await;
import static com.etao.hadoop.hbase.queue.Fixtures.drain;
import static com.etao.hadoop.hbase.queue.Fixtures.failure;
import static com.etao.hadoop.hbase.queue.Fixtures.text;
import static com.etao.hadoop.hbase.queue.Fixtures.values;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.PutOptions.IfPending;
import com.etao.hadoop.hbase.queue.TaskFixtures.Mail;
import com.etao.hadoop.hbase.queue.tasks.EnqueueManyException;
import com.etao.hadoop.hbase.queue.tasks.Job;
import com.etao.hadoop.hbase.queue.tasks.JobOptions;
import com.etao.hadoop.hbase.queue.tasks.Task;
import com.etao.hadoop.hbase.queue.tasks.Tasks;
import com.etao.hadoop.hbase.queue.testing.TestBroker;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.FutureTask;
import java.util.stream.Collectors;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInfo;
import org.junit.jupiter.api.extension.RegisterExtension;

class TaskEnqueueTest {
  @RegisterExtension
  static final TestBroker BROKER = new TestBroker();

  private Proxy proxy;
  private HQueueClient client;
  private String name;
  private Tasks tasks;
  private Task<Mail> mail;

  @BeforeEach
  void connect(TestInfo test) throws Exception {
    name = test.getTestMethod().orElseThrow().getName();
    proxy = new Proxy(BROKER.getAddress());
    client = HQueueClient.builder().connect(proxy.address()).buildClient();
    tasks = TaskFixtures.builder(name).client(client).partitions(2).build();
    mail = tasks.define("mail", Mail.class);
  }

  @AfterEach
  void disconnect() throws Exception {
    client.close();
    proxy.close();
  }

  private List<Message> stored() throws Exception {
    try (Queue direct = HQueue.builder(name).connect(BROKER.getAddress()).build()) {
      return drain(direct.getQueueScanner(new Scan()));
    }
  }

  private boolean isPending(String part) throws Exception {
    return BROKER.run("delayed", "list", name).contains(part);
  }

  @Test
  void anUnrepeatableEnqueueEndsWithItsRetryTime() throws Exception {
    proxy.holds = "publishNamed";
    Tasks hasty = TaskFixtures.builder(name).client(client).retryFor(Duration.ofSeconds(1)).build();
    Task<Void> index = hasty.define("index", Void.class);
    HQueueException error = assertThrows(HQueueException.class, () -> index.enqueue(null, new JobOptions().setName("n")));
    assertTrue(error.getMessage().contains("within " + Silence.FIRST_PATIENCE_MS + " ms"), error.getMessage());
  }

  @Test
  void aBrokerThatAnswersOtherCallsIsKeptAfterATimeout() throws Exception {
    try (HQueueClient both = HQueueClient.builder().connect(proxy.address() + "," + BROKER.getAddress()).buildClient()) {
      Brokers brokers = new HQueue(both, name, false, 0).brokers;
      // A stall can make the answer too old, so one success is enough.
      await(() -> {
        String address = brokers.askAny(connection -> connection.address);
        assertThrows(HQueueException.class, () -> brokers.tryInTurn(false, Silence.UNLIMITED, connection -> {
          throw new HQueueException(Code.TIMEOUT, "the owner is frozen");
        }, none -> null));
        return brokers.isInUse(address);
      });
    }
  }

  /** Cuts the connection once the call has taken effect, and before its reply has arrived. */
  private <T> FutureTask<T> losingTheReply(String method, Callable<T> call, Callable<Boolean> hasTakenEffect) throws Exception {
    client.queue(name).createIfMissing(1, Duration.ofHours(1));
    proxy.dropsRepliesFrom = method;
    FutureTask<T> result = TaskFixtures.inBackground(call);
    await(hasTakenEffect);
    proxy.cut();
    return result;
  }

  @Test
  void theFirstJobCreatesTheQueue() throws Exception {
    assertFalse(tasks.cancel("nothing"));
    Job job = mail.enqueue(Mail.to("a"), new JobOptions().setHeader("tenant", "acme"));
    Message first = stored().get(0);
    assertEquals(List.of("mail", "{\"to\":\"a\"}", job.getKey(), "acme"),
        List.of(text(first.getTopic()), first.getText(), text(first.getKey()), text(first.getHeaders().get("tenant"))));
    assertEquals(first.getId(), job.explain().getId());
    assertTrue(job.getKey().startsWith("hq-any-"), job.getKey());
    assertNotEquals(job.getKey(), mail.enqueue(Mail.to("a")).getKey());
    assertEquals(2, client.queue(name).getPartitionCount());
  }

  @Test
  void aNameIsTheDefaultKey() throws Exception {
    JobOptions later = new JobOptions().setName("trial").setDelay(Duration.ofHours(1));
    assertFalse(mail.enqueue(Mail.to("a"), later).getReceipt().isReplaced());
    assertTrue(mail.enqueue(Mail.to("b"), later).getReceipt().isReplaced());
    assertTrue(mail.enqueue(Mail.to("c"), later.setIfPending(IfPending.KEEP)).getReceipt().isDuplicate());
    assertTrue(client.queue(name).cancelNamed("trial", "trial"));
    mail.enqueue(Mail.to("d"), later);
    assertTrue(tasks.cancel("trial"));
    assertFalse(tasks.cancel("trial"));
  }

  @Test
  void aLostReplyStoresOneJob() throws Exception {
    Job job = losingTheReply("publish", () -> mail.enqueue(Mail.to("a")), () -> !stored().isEmpty()).get();
    assertEquals(List.of(job.getReceipt().getId()), stored().stream().map(Message::getId).collect(Collectors.toList()));
  }

  @Test
  void aReminderAndItsCancellationAreRepeated() throws Exception {
    JobOptions later = new JobOptions().setName("trial").setDelay(Duration.ofHours(1));
    Job job = losingTheReply("publish", () -> mail.enqueue(Mail.to("a"), later), () -> isPending("trial")).get();
    assertTrue(isPending(job.getReceipt().getHandle()));
    assertEquals(1, BROKER.run("delayed", "list", name).lines().count());
    assertFalse(losingTheReply("cancelNamed", () -> tasks.cancel("trial"), () -> !isPending("trial")).get());
  }

  @Test
  void aNamedJobThatMayHaveRunIsNotRepeated() throws Exception {
    JobOptions now = new JobOptions().setName("index");
    FutureTask<Job> job = losingTheReply("publish", () -> mail.enqueue(Mail.to("a"), now), () -> !stored().isEmpty());
    assertTrue(failure(Code.CONNECTION_LOST, job::get).mayHaveTakenEffect());
    assertEquals(1, stored().size());
  }

  @Test
  void anInterruptedEnqueueLeavesItsBatch() throws Exception {
    // Without retries, the first enqueue waits on its silent connection, and the others behind it.
    client.queue(name).createIfMissing(1, Duration.ofHours(1));
    mail.enqueue(Mail.to("a"));
    Task<Mail> once = TaskFixtures.builder(name).client(client).retryFor(Duration.ZERO).build().define("mail", Mail.class);
    proxy.holds = "publish";
    FutureTask<Job> first = TaskFixtures.inBackground(() -> once.enqueue(Mail.to("b")));
    await(() -> proxy.heldRequests() > 0);
    FutureTask<Job> second = TaskFixtures.inBackground(() -> once.enqueue(Mail.to("c")));
    Thread.currentThread().interrupt();
    assertFalse(failure(Code.INTERRUPTED, () -> once.enqueue(Mail.to("interrupted"))).mayHaveTakenEffect());
    EnqueueManyException many = assertThrows(EnqueueManyException.class, () -> tasks.enqueueMany(List.of(mail.job(Mail.to("interrupted")))));
    assertEquals(Code.INTERRUPTED, many.getFailures().get(0).getError().getCode());
    assertTrue(Thread.interrupted());
    proxy.release();
    first.get();
    second.get();
    assertEquals(3, stored().size());
  }

  @Test
  void jobsWithoutAKeyLeaveASlowPartition() throws Exception {
    client.queue(name).createIfMissing(2, Duration.ofHours(1));
    // Without retries, the first call waits for its reply until it is released.
    Task<Mail> once = TaskFixtures.builder(name).client(client).retryFor(Duration.ZERO).build().define("mail", Mail.class);
    proxy.holds = "publish";
    FutureTask<Job> slow = TaskFixtures.inBackground(() -> once.enqueue(Mail.to("slow")));
    await(() -> proxy.heldRequests() == 1);
    FutureTask<Job> moved = TaskFixtures.inBackground(() -> once.enqueue(Mail.to("moved")));
    await(() -> proxy.heldRequests() == 2);
    proxy.release();
    assertNotEquals(slow.get().getReceipt().getPartition(), moved.get().getReceipt().getPartition());
    assertEquals(2, stored().size());
  }

  @Test
  void retriesLastThroughARestartButNotForever() throws Exception {
    try (HQueueClient direct = HQueueClient.builder().connect(BROKER.getAddress()).retryFor(Duration.ofMinutes(5)).buildClient()) {
      Task<Mail> patient = TaskFixtures.builder(name).client(direct).build().define("mail", Mail.class);
      Task<Mail> hasty = TaskFixtures.builder(name).client(direct).retryFor(Duration.ofMillis(200)).build().define("mail", Mail.class);
      BROKER.kill();
      FutureTask<Job> job = TaskFixtures.inBackground(() -> patient.enqueue(Mail.to("a")));
      try {
        JobOptions later = new JobOptions().setName("trial").setDelay(Duration.ofHours(1));
        assertFalse(failure(Code.UNREACHABLE, () -> hasty.enqueue(Mail.to("b"), later)).mayHaveTakenEffect());
      } finally {
        BROKER.start();
      }
      job.get();
      assertEquals("{\"to\":\"a\"}", values(stored()));
    }
  }
}
