package com.etao.hadoop.hbase.queue;

import static com.etao.hadoop.hbase.queue.Fixtures.await;
import static com.etao.hadoop.hbase.queue.Fixtures.drain;
import static com.etao.hadoop.hbase.queue.Fixtures.failure;
import static com.etao.hadoop.hbase.queue.Fixtures.message;
import static com.etao.hadoop.hbase.queue.Fixtures.values;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.testing.TestBroker;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInfo;
import org.junit.jupiter.api.extension.RegisterExtension;

/** The queues of one client share connections, but not their failures. */
class SharingTest {
  @RegisterExtension
  static final TestBroker BROKER = new TestBroker();

  private final List<String> names = new ArrayList<>();
  private final List<Producer> producers = new ArrayList<>();
  private final List<HQueueSubscriber> subscribers = new ArrayList<>();
  private final Set<String> seen = ConcurrentHashMap.newKeySet();
  private final CompletableFuture<Void> unblocked = new CompletableFuture<>();
  private long openedMs;
  private String prefix;
  private Proxy proxy;
  private HQueueBuilder builder;
  private HQueueClient client;

  @BeforeEach
  void startProxy(TestInfo test) throws Exception {
    prefix = "q" + Integer.toHexString(test.getDisplayName().hashCode()) + "-";
    proxy = new Proxy(BROKER.getAddress());
    builder = HQueueClient.builder().connect(proxy.address());
  }

  @AfterEach
  void closingLeavesNoConnectionOrSharedThread() throws Exception {
    unblocked.complete(null);
    try (Proxy closing = proxy) {
      client.close();
      await(() -> proxy.openConnections() == 0 && threads("hqueue-stream-") + threads("hqueue-put-") == 0);
    }
  }

  private static long threads(String role) {
    return Thread.getAllStackTraces().keySet().stream().filter(thread -> thread.getName().startsWith(role)).count();
  }

  /** Gives each queue a producer and a subscriber. The first subscriber is alone when it connects. */
  private void open(int queues) throws Exception {
    client = builder.buildClient();
    for (int n = 0; n < queues; n++) {
      String name = prefix + n;
      Queue queue = client.queue(name);
      queue.createIfMissing(1, Duration.ofHours(1));
      names.add(name);
      producers.add(queue.createProducer());
      subscribers.add(queue.subscribe(new Subscription("s").setStart("earliest"), message -> {
        seen.add(name + " " + message.getText());
        if (message.getText().equals("block")) {
          unblocked.get();
        }
      }));
    }
    openedMs = Threads.nowMs();
  }

  /** Passes a value through each queue from an index on, and waits for the acknowledgements. */
  private void passFrom(int first, String value) throws Exception {
    producers.stream().skip(first).forEach(producer -> producer.send(message(value)));
    for (int n = first; n < names.size(); n++) {
      String name = names.get(n);
      producers.get(n).flush();
      await(() -> seen.contains(name + " " + value) && client.queue(name).getLag("s").getMessages() == 0);
    }
  }

  private List<Message> stored(int index) throws HQueueException {
    return drain(client.queue(names.get(index)).getQueueScanner(new Scan()));
  }

  /** A silent connection is replaced, so only a test without a stall can count connections exactly. */
  private boolean mayHaveStalled() {
    return Threads.nowMs() - openedMs >= Silence.FIRST_PATIENCE_MS;
  }

  private void assertPipelines(int count) {
    int opened = proxy.connectionsThatCalled("reorderReplies");
    assertTrue(opened == count || (opened > count && mayHaveStalled()), opened + " pipelines");
  }

  private void assertSharedConnections(int count) {
    assertPipelines(count);
    assertEquals(count, proxy.connectionsThatCalled("openChannels"));
  }

  @Test
  void manyQueuesNeedFewConnections() throws Exception {
    open(16);
    passFrom(0, "a");
    assertSharedConnections(1);
    assertTrue(proxy.openConnections() <= 4 || mayHaveStalled(), "one each for puts, channels, the first subscriber and other calls");
    passFrom(15, "large".repeat(100_000));
  }

  @Test
  void oneQueueSharesNothing() throws Exception {
    open(1);
    passFrom(0, "a");
    assertSharedConnections(0);
  }

  @Test
  void aSubscriberThatIsBlockedStoppedOrDeletedLeavesTheOthers() throws Exception {
    open(6);
    producers.get(1).send(message("block"));
    await(() -> seen.contains(names.get(1) + " block"));
    subscribers.get(2).close();
    failure(Code.NOT_FOUND, () -> client.queue("missing").subscribe(new Subscription("s"), message -> { }));
    client.queue(names.get(0)).subscribe(new Subscription("later"), message -> { });
    assertSharedConnections(1);
    BROKER.run("disable", names.get(3));
    BROKER.run("drop", names.get(3), "--yes");
    await(() -> subscribers.get(3).getLastError() != null);
    producers.get(3).send(message("lost"));
    failure(Code.NOT_FOUND, producers.get(3)::flush);
    passFrom(4, "a");
    assertPipelines(1);
    for (int other : new int[] {1, 4, 5}) {
      assertNull(subscribers.get(other).getLastError());
    }
  }

  @Test
  void aRefusalSendsOnlyLaterSubscribersToANewConnection() throws Exception {
    open(2);
    Queue queue = client.queue(names.get(0));
    failure(Code.INVALID, () -> queue.subscribe(new Subscription("bad").setStart("never"), message -> { }));
    queue.subscribe(new Subscription("good"), message -> { });
    passFrom(1, "a");
    assertEquals(2, proxy.connectionsThatCalled("openChannels"));
    assertNull(subscribers.get(1).getLastError());
  }

  @Test
  void repliesOvertakeAStalledPutAndABlockedCallback() throws Exception {
    proxy.holds = "stalled";
    open(3);
    CompletableFuture<PutResult> stalled = producers.get(0).send(message("stalled"));
    stalled.thenRun(unblocked::join);
    await(() -> proxy.heldRequests() >= 1);
    passFrom(1, "a");
    assertFalse(stalled.isDone());
    proxy.release();
    await(stalled::isDone);
    assertEquals(stalled.get().getId(), stored(0).get(0).getId());
    assertEquals(producers.get(1).send(message("b")).thenApply(PutResult::getId).get(), stored(1).get(1).getId());
    assertSharedConnections(1);
  }

  @Test
  void repeatablePutsLeaveASilentConnection() throws Exception {
    builder.timeout(Duration.ofHours(1));
    open(2);
    proxy.holds = "silent";
    CompletableFuture<PutResult> shared = producers.get(0).send(message("silent"));
    PutOptions once = new PutOptions().setIdempotencyKey("once");
    Future<PutResult> alone = TaskFixtures.inBackground(() -> client.queue(names.get(1)).put(message("silent"), once));
    await(() -> proxy.heldRequests() >= 2);
    proxy.holds = null;
    shared.get();
    alone.get();
    assertEquals(List.of("silent", "silent"), List.of(values(stored(0)), values(stored(1))));
  }

  @Test
  void aPutThatTimesOutFailsAlone() throws Exception {
    CompletableFuture<HQueueException> firstEnd = new CompletableFuture<>();
    CompletableFuture<HQueueException> secondEnd = new CompletableFuture<>();
    open(1);
    proxy.holds = PublishCall.METHOD;
    Pipeline pipeline = new Pipeline(client.brokers.take(), 2, 500, PublishCall::end);
    PublishCall first = new PublishCall(names.get(0), List.of(), List.of(), 0, firstEnd::complete);
    PublishCall second = new PublishCall(names.get(0), List.of(), List.of(), 0, secondEnd::complete);
    synchronized (pipeline) {
      pipeline.send(new ArrayDeque<>(List.of(first, second)));
      second.deadlineMs += 600_000;
    }
    assertEquals(Code.TIMEOUT, firstEnd.get().getCode());
    assertFalse(pipeline.isUsable());
    proxy.release();
    assertNull(secondEnd.get());
  }

  @Test
  void lostRepliesAreRetriedOnceAndTheSubscribersShareAgain() throws Exception {
    open(6);
    passFrom(0, "a");
    proxy.dropsReplies = true;
    producers.forEach(producer -> producer.send(message("b")));
    await(() -> BROKER.run("scan", names.get(5), "--format", "json").lines().count() == 2);
    proxy.cut();
    passFrom(0, "c");
    for (int n = 0; n < names.size(); n++) {
      assertEquals("a b c", values(stored(n)));
    }
    // They may return through the proxy, or through the address that the broker has named.
    await(() -> List.of(1L, 2L).contains(threads("hqueue-stream-reader")));
  }

  @Test
  void allQueuesContinueAfterABrokerRestart() throws Exception {
    builder.connect(BROKER.getAddress());
    open(4);
    passFrom(0, "a");
    BROKER.kill();
    producers.forEach(producer -> producer.send(message("b")));
    BROKER.start();
    passFrom(0, "c");
    for (int n = 0; n < names.size(); n++) {
      assertEquals("a b c", values(stored(n)));
      assertTrue(seen.contains(names.get(n) + " b"));
    }
  }
}
