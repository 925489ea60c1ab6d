package com.etao.hadoop.hbase.queue;

import static com.etao.hadoop.hbase.queue.Fixtures.await;
import static com.etao.hadoop.hbase.queue.Fixtures.failure;
import static com.etao.hadoop.hbase.queue.Fixtures.message;
import static com.etao.hadoop.hbase.queue.Fixtures.putWords;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.HQueueSubscriber.State;
import com.etao.hadoop.hbase.queue.testing.TestBroker;
import java.io.PrintStream;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.locks.LockSupport;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class SubscriberTest {
  @RegisterExtension
  static final TestBroker BROKER = new TestBroker();

  private final List<String> seen = new CopyOnWriteArrayList<>();

  private static Subscription quick() {
    return new Subscription("s").setStart("earliest").setOption("retry-min", "10ms").setOption("retry-max", "50ms");
  }

  /** Fails the first time that it sees a value which names a failure. */
  private void script(Message message) {
    String value = message.getText();
    boolean isFirst = !seen.contains(value + "#1");
    seen.add(value + "#" + message.getAttempt());
    if (isFirst && value.equals("fail")) {
      throw new AssertionError("not yet");
    } else if (isFirst && value.equals("busy")) {
      throw new BusyException("later");
    } else if (value.equals("reject")) {
      throw new RejectException("no such customer");
    }
  }

  /** Unlike the conformance adapter, this listener fails with an {@link Error}. */
  @Test
  void outcomesOfAListener() throws Exception {
    Queue queue = BROKER.createQueue("single", 1);
    putWords(queue, 0, "fail a busy b reject z");
    HQueueSubscriber subscriber = queue.subscribe(quick(), this::script);
    await(() -> seen.contains("z#1"));
    subscriber.close();
    assertEquals("fail#1 fail#2 a#1 busy#1 busy#1 b#1 reject#1 z#1", String.join(" ", seen));
    await(() -> !BROKER.run("dlq", "list", "single", "s", "--format", "json").isEmpty());
    String letters = BROKER.run("dlq", "list", "single", "s", "--format", "json");
    assertTrue(letters.lines().count() == 1 && letters.contains("no such customer"), letters);
  }

  @Test
  void listenersRunInOrderOnTheChosenTopicsAndPartitions() throws Exception {
    Queue queue = BROKER.createQueue("filtered", 2);
    putWords(queue, 0, "elsewhere");
    MessageID start = putWords(queue, 1, "early wanted").getIds().get(1);
    queue.put((short) 1, List.of(new Message("other", "filtered"), message("last")));
    Subscription subscription = new Subscription("s", Set.of("t")).addPartitions(Set.of(new Pair<>((short) 1, start)));
    HQueueSubscriber subscriber = queue.createSubscriber(subscription, List.of(m -> seen.add("1" + m.getText()), m -> seen.add("2" + m.getText())));
    subscriber.start();
    await(() -> seen.contains("2last"));
    subscriber.stop("done");
    assertEquals(List.of("1wanted", "2wanted", "1last", "2last"), seen);
  }

  @Test
  void keysOfOnePartitionRunInParallelOnTheCallersExecutor() throws Exception {
    Queue queue = BROKER.createQueue("parallel", 1);
    ExecutorService executor = Executors.newCachedThreadPool(task -> new Thread(task, "mine"));
    CountDownLatch finish = new CountDownLatch(1);
    try (HQueueSubscriber subscriber = queue.subscribe(quick().setOption("ordering", "key").setConcurrency(4).setExecutor(executor), message -> {
      seen.add(Thread.currentThread().getName());
      finish.await();
    })) {
      for (int key = 1; key <= 4; key++) {
        int running = key;
        queue.put(message(key).withKey("key-" + key));
        await(() -> seen.size() == running);
      }
      finish.countDown();
    }
    assertEquals(Collections.nCopies(4, "mine"), seen);
    assertTrue(executor.shutdownNow().isEmpty());
  }

  @Test
  void subscribersTakeTurnsOnASharedExecutor() throws Exception {
    Queue bulk = BROKER.createQueue("bulk", 4);
    Queue quiet = BROKER.createQueue("quiet", 1);
    ExecutorService executor = Executors.newSingleThreadExecutor();
    // This is more work than the thread can do before the wait below times out.
    for (int partition = 0; partition < 4; partition++) {
      putWords(bulk, partition, "work ".repeat(3000).trim());
    }
    try (HQueueSubscriber first = quiet.subscribe(quick().setExecutor(executor), this::script);
        HQueueSubscriber second = bulk.subscribe(quick().setExecutor(executor), message -> {
          script(message);
          Thread.sleep(10);
        })) {
      await(() -> seen.size() > 10);
      putWords(quiet, 0, "urgent");
      await(() -> seen.contains("urgent#1"));
    }
    executor.shutdown();
  }

  @Test
  void aJobThatIsGivenUpIsInterruptedAndTheNextIsNot() throws Exception {
    Queue queue = BROKER.createQueue("overrun", 1);
    putWords(queue, 0, "hung next");
    CompletableFuture<Void> started = new CompletableFuture<>();
    Subscription subscription = quick().setOption("max-attempts", "1").setConcurrency(1);
    try (HQueueSubscriber subscriber = queue.subscribe(subscription, message -> {
      started.complete(null);
      // Unlike a sleep, this leaves the flag set.
      while (message.getText().equals("hung") && !Thread.currentThread().isInterrupted()) {
        LockSupport.park();
      }
      seen.add(message.getText() + " " + Thread.currentThread().isInterrupted());
    })) {
      started.get();
      BROKER.run("set_subscriber", "overrun", subscription.name, "--max-run-time", "1s");
      await(() -> seen.size() == 2);
    }
    assertEquals(List.of("hung true", "next false"), seen);
  }

  @Test
  void aListenerCanStopItsSubscriberAndIsAcknowledged() throws Exception {
    Queue queue = BROKER.createQueue("stop", 1);
    CompletableFuture<HQueueSubscriber> first = new CompletableFuture<>();
    first.complete(queue.subscribe(quick(), message -> first.get().stop("enough")));
    putWords(queue, 0, "stop");
    first.get().awaitStop();
    putWords(queue, 0, "after");
    try (HQueueSubscriber second = queue.subscribe(quick(), message -> seen.add(message.getText()))) {
      await(() -> seen.contains("after"));
    }
    assertEquals(List.of("after"), seen);
  }

  @Test
  void aStuckListenerDelaysCloseOnlyUntilTheDrainTimeout() throws Exception {
    Queue queue = BROKER.createQueue("stuck", 1);
    putWords(queue, 0, "stuck");
    MessageListener stuck = message -> {
      seen.add(message.getText());
      new CountDownLatch(1).await();
    };
    for (int runs : new int[] {1, 2}) {
      try (HQueueSubscriber subscriber = queue.subscribe(quick().setDrainTimeout(Duration.ofMillis(100)), stuck)) {
        await(() -> seen.size() == runs);
      }
    }
    assertEquals(List.of("stuck", "stuck"), seen);
  }

  @Test
  void aCloseThatTimesOutAcknowledgesTheFinishedPartOfAPush() throws Exception {
    Queue queue = BROKER.createQueue("partial", 1);
    putWords(queue, 0, "a b stuck");
    HQueueClient client = HQueueClient.builder().connect(BROKER.getAddress()).buildClient();
    client.queue("partial").subscribe(quick(), message -> {
      seen.add(message.getText());
      new CountDownLatch(message.getText().equals("stuck") ? 1 : 0).await();
    });
    await(() -> seen.contains("stuck"));
    failure(Code.TIMEOUT, () -> client.close(Duration.ofMillis(50)));
    await(() -> queue.getLag("s").getMessages() == 1);
  }

  @Test
  void aDirectExecutorDoesNotBlockTheStream() throws Exception {
    Queue queue = BROKER.createQueue("direct", 2);
    CountDownLatch both = new CountDownLatch(2);
    try (HQueueSubscriber subscriber = queue.subscribe(quick().setExecutor(Runnable::run), message -> {
      both.countDown();
      both.await();
    })) {
      putWords(queue, 0, "a");
      putWords(queue, 1, "b");
      both.await();
    }
    assertEquals(0, queue.getLag("s").getMessages());
  }

  @Test
  void runFailsWhenTheThreadOfASubscriberDies() throws Exception {
    BROKER.createQueue("dying", 1);
    try (HQueueClient client = HQueueClient.builder().connect(BROKER.getAddress()).buildClient()) {
      HQueueSubscriber other = client.queue("dying").subscribe(quick(), this::script);
      client.queue("dying").subscribe(new Subscription("victim"), this::script);
      Thread.getAllStackTraces().keySet().stream().filter(thread -> thread.getName().endsWith("-victim")).forEach(Thread::interrupt);
      failure(Code.FAILED, client::run);
      assertEquals(State.STOPPED, other.getState());
    }
  }

  @Test
  void listenersThatStopTheClientDoNotWaitForEachOther() throws Exception {
    Queue queue = BROKER.createQueue("mutual", 1);
    CountDownLatch both = new CountDownLatch(2);
    try (HQueueClient client = HQueueClient.builder().connect(BROKER.getAddress()).buildClient()) {
      for (String name : new String[] {"a", "b"}) {
        client.queue("mutual").subscribe(new Subscription(name), message -> {
          both.countDown();
          both.await();
          client.stop("done");
        });
      }
      putWords(queue, 0, "last");
      client.run();
    }
    assertEquals(0, queue.getLag("a").getMessages() + queue.getLag("b").getMessages());
  }

  @Test
  void aStopDuringStartUpEndsTheNextRun() throws Exception {
    BROKER.createQueue("early", 1);
    try (HQueueClient client = HQueueClient.builder().connect(BROKER.getAddress()).buildClient()) {
      client.stop("early");
      HQueueSubscriber late = client.queue("early").subscribe(quick(), this::script);
      client.run();
      assertEquals(State.STOPPED, late.getState());
    }
  }

  @Test
  void closingDrainsASubscriberThatStartsMeanwhile() throws Exception {
    Queue queue = BROKER.createQueue("late", 1);
    List<HQueueSubscriber> subscribers = new CopyOnWriteArrayList<>();
    CountDownLatch started = new CountDownLatch(1);
    subscribers.add(queue.subscribe(quick(), message -> {
      started.countDown();
      await(() -> subscribers.get(0).getState() == State.STOPPING);
      subscribers.add(queue.subscribe(new Subscription("late"), this::script));
    }));
    putWords(queue, 0, "a");
    started.await();
    queue.close();
    assertEquals(State.STOPPED, subscribers.get(1).getState());
  }

  @Test
  void aBlockedAppenderDoesNotStopARecovery() throws Exception {
    Queue queue = BROKER.createQueue("logging", 1);
    PrintStream standard = System.err;
    CompletableFuture<Void> unblocked = new CompletableFuture<>();
    System.setErr(new PrintStream(standard) {
      @Override
      public void println(String line) {
        unblocked.join();
      }
    });
    try (HQueueSubscriber subscriber = queue.subscribe(quick(), this::script); Producer producer = queue.createProducer()) {
      BROKER.kill();
      producer.send((short) 7, message("dropped"));
      producer.send(message("a"));
      BROKER.start();
      failure(Code.INVALID, producer::flush);
      await(() -> seen.contains("a#1"));
    } finally {
      System.setErr(standard);
      unblocked.complete(null);
    }
  }
}
