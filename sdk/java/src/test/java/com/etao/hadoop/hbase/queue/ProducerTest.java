package com.etao.hadoop.hbase.queue;

import static com.etao.hadoop.hbase.queue.Fixtures.await;
import static com.etao.hadoop.hbase.queue.Fixtures.drain;
import static com.etao.hadoop.hbase.queue.Fixtures.failure;
import static com.etao.hadoop.hbase.queue.Fixtures.message;
import static com.etao.hadoop.hbase.queue.Fixtures.values;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.testing.TestBroker;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class ProducerTest {
  @RegisterExtension
  static final TestBroker BROKER = new TestBroker();

  @Test
  void aCrashNeitherDuplicatesNorReorders() throws Exception {
    Queue queue = BROKER.createQueue("crash", 4);
    List<CompletableFuture<PutResult>> futures = new ArrayList<>();
    try (Producer producer = queue.createProducer()) {
      for (int n = 0; n < 6000; n++) {
        futures.add(producer.send(message(n).withKey("key-" + n % 10)));
        if (n == 2000) {
          futures.get(500).get();
          BROKER.kill();
        } else if (n == 4000) {
          BROKER.start();
        }
      }
    }
    List<Message> stored = drain(queue.getQueueScanner(new Scan()));
    assertEquals(futures.size(), stored.size());
    Map<Short, Integer> last = new HashMap<>();
    for (Message message : stored) {
      int n = Integer.parseInt(message.getText());
      assertEquals(message.getId(), futures.get(n).get().getId());
      assertEquals(HQueue.partitionOf(message.getKey(), 4), message.getPartition());
      assertTrue(n > last.getOrDefault(message.getPartition(), -1));
      last.put(message.getPartition(), n);
    }
  }

  @Test
  void aLostReplyIsRetriedOnceStoredAndAFullBufferBlocks() throws Exception {
    Queue direct = BROKER.createQueue("lost", 1);
    try (Proxy proxy = new Proxy(BROKER.getAddress()); Queue queue = HQueue.builder("lost").connect(proxy.address()).bufferBytes(1).build()) {
      Producer producer = queue.createProducer();
      proxy.dropsReplies = true;
      producer.send(message("first"));
      Thread second = new Thread(() -> producer.send(message("second")));
      second.start();
      await(() -> second.getState() == Thread.State.TIMED_WAITING && !drain(direct.getQueueScanner(new Scan())).isEmpty());
      proxy.cut();
      second.join();
    }
    assertEquals("first second", values(drain(direct.getQueueScanner(new Scan()))));
  }

  @Test
  void aBadMessageFailsAloneAndFlushReportsIt() throws Exception {
    try (TestBroker strict = new TestBroker("--max-message-bytes", "1000")) {
      strict.start();
      Queue queue = strict.createQueue("bad", 1);
      Producer producer = queue.createProducer();
      List<CompletableFuture<PutResult>> futures = new ArrayList<>();
      for (int n = 0; n < 8; n++) {
        futures.add(producer.send(n == 5 ? new Message("t", new byte[2000]) : message(n)));
      }
      failure(Code.TOO_LARGE, producer::flush);
      failure(Code.TOO_LARGE, futures.get(5)::get);
      failure(Code.INVALID, producer.send(new Message("", "no topic"))::get);
      failure(Code.INVALID, producer.send((short) 7, message("no partition"))::get);
      failure(Code.INVALID, producer::close);
      assertEquals("0 1 2 3 4 6 7", values(drain(queue.getQueueScanner(new Scan()))));
      queue.close();
      failure(Code.CLOSED, producer.send(message("late"))::get);
    }
  }

  @Test
  void messagesFailWhenTheirTimeIsUp() throws Exception {
    BROKER.createQueue("expiry", 1);
    Proxy proxy = new Proxy(BROKER.getAddress());
    Queue queue = HQueue.builder("expiry").connect(proxy.address()).retryFor(Duration.ofMillis(300)).build();
    Producer producer = queue.createProducer();
    proxy.dropsReplies = true;
    CompletableFuture<PutResult> sent = producer.send(message("sent"));
    CompletableFuture<PutResult> behind = producer.send(message("behind"));
    await(() -> BROKER.run("scan", "expiry").contains("sent"));
    proxy.close();
    assertTrue(assertThrows(HQueueException.class, queue::close).mayHaveTakenEffect());
    assertTrue(sent.isCompletedExceptionally());
    assertFalse(failure(Code.UNREACHABLE, behind::get).mayHaveTakenEffect());
  }

  @Test
  void aCallbackThatNeedsTheSendersLockHoldsUpNeitherFlushNorGet() throws Exception {
    BROKER.createQueue("locked", 1);
    List<String> order = new ArrayList<>();
    try (Proxy proxy = new Proxy(BROKER.getAddress()); Queue queue = HQueue.builder("locked").connect(proxy.address()).bufferBytes(1).build()) {
      Producer producer = queue.createProducer();
      proxy.dropsReplies = true;
      synchronized (order) {
        producer.send(message("a")).thenRun(() -> {
          synchronized (order) {
            order.add("a");
          }
        });
        proxy.cut();
        CompletableFuture<PutResult> second = producer.send(message("b"));
        second.thenRun(() -> order.add("b"));
        producer.flush();
        assertEquals(second.get().getId(), second.join().getId());
      }
    }
    assertEquals(List.of("a", "b"), order);
  }

  @Test
  void messagesWithoutAKeyLeaveAPartitionThatIsGone() throws Exception {
    Queue queue = BROKER.createQueue("shrunk", 64);
    try (Producer producer = queue.createProducer()) {
      BROKER.run("disable", "shrunk");
      BROKER.run("drop", "shrunk", "--yes");
      assertTrue(queue.createIfMissing(1, Duration.ofDays(1)));
      assertEquals(0, producer.send(message("v")).get().getPartition());
    }
  }

  @Test
  void keysFollowAddedPartitions() throws Exception {
    try (Producer producer = BROKER.createQueue("growing", 1).createProducer()) {
      BROKER.run("alter", "growing", "--partitions", "32", "--yes");
      await(() -> producer.send(message("v").withKey("a")).get().getPartition() == 12);
    }
  }
}
