package com.etao.hadoop.hbase.queue;

import static com.etao.hadoop.hbase.queue.Fixtures.await;
import static com.etao.hadoop.hbase.queue.Fixtures.drain;
import static com.etao.hadoop.hbase.queue.Fixtures.failure;
import static com.etao.hadoop.hbase.queue.Fixtures.message;
import static com.etao.hadoop.hbase.queue.Fixtures.text;
import static com.etao.hadoop.hbase.queue.Fixtures.values;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.testing.TestBroker;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class PutTest {
  @RegisterExtension
  static final TestBroker BROKER = new TestBroker();

  @Test
  void keysSelectThePartitionsOfTheSpecification() throws Exception {
    Queue queue = BROKER.createQueue("keys", 32);
    for (Map.Entry<String, List<Integer>> row : Map.of("a", List.of(12, 996), "foobar", List.of(8, 968), "customer-42", List.of(30, 86)).entrySet()) {
      assertEquals(row.getValue().get(0), queue.put(message("v").withKey(row.getKey())).getPartition());
      assertEquals(row.getValue().get(1), HQueue.partitionOf(row.getKey().getBytes(UTF_8), 1000));
    }
    failure(Code.INVALID, () -> queue.put(List.of(message(1).withKey("a"), message(2).withKey("b"))));
  }

  @Test
  void aMessageComesBackAsItWasWhenItWasCreated() throws Exception {
    Queue queue = BROKER.createQueue("bytes", 2);
    byte[] buffer = {0, -1, 10};
    Message sent = new Message(buffer, buffer).withKey("clé").withHeader("é", buffer);
    Arrays.fill(buffer, (byte) 7);
    PutResult result = queue.put(sent);
    Message read = drain(queue.getQueueScanner(new Scan())).get(0);
    for (byte[] bytes : List.of(read.getTopic(), read.getValue(), read.getHeaders().get("é"))) {
      assertArrayEquals(new byte[] {0, -1, 10}, bytes);
    }
    assertEquals(List.of("clé", result.getId(), result.getPartition()), List.of(text(read.getKey()), read.getId(), read.getPartition()));
  }

  @Test
  void idempotencyKeysAndDelays() throws Exception {
    Queue queue = BROKER.createQueue("options", 4);
    PutOptions once = new PutOptions().setIdempotencyKey("k");
    PutResult first = queue.put(message("once"), once);
    PutResult second = queue.put(message("once"), once);
    assertEquals(List.of(false, true, first.getId()), List.of(first.isDuplicate(), second.isDuplicate(), second.getId()));
    for (PutOptions later : List.of(new PutOptions().setDelay(Duration.ofHours(1)), new PutOptions().setDeliverAt(Instant.now().plusSeconds(3600)))) {
      PutResult delayed = queue.put(message("later"), later);
      assertNull(delayed.getId());
      assertNotNull(delayed.getHandle());
    }
    assertEquals("once", values(drain(queue.getQueueScanner(new Scan()))));
  }

  @Test
  void rejectionsAreFinalAndLeaveTheQueueUsable() throws Exception {
    Queue queue = BROKER.createQueue("errors", 1);
    for (HQueueException error : List.of(
        failure(Code.INVALID, () -> queue.put((short) 9, message("v"))),
        failure(Code.TOO_LARGE, () -> queue.put(new Message("t", new byte[17 << 20]))),
        failure(Code.NOT_FOUND, () -> HQueue.builder("nothing").connect(BROKER.getAddress()).build().put(message("v"))))) {
      assertFalse(error.isRetryable() || error.mayHaveTakenEffect());
    }
    assertNotNull(queue.put(message("v")).getId());
    queue.close();
    failure(Code.CLOSED, () -> queue.put(message("v")));
  }

  @Test
  void aLostReplyIsUncertainAndTheNextBrokerTakesOver() throws Exception {
    BROKER.createQueue("failover", 1);
    try (Proxy proxy = new Proxy(BROKER.getAddress());
        Queue queue = HQueue.builder("failover").connect(proxy.address() + "," + BROKER.getAddress()).timeout(Duration.ofSeconds(2)).build()) {
      queue.put(message("connects"));
      proxy.dropsReplies = true;
      HQueueException error = failure(Code.TIMEOUT, () -> queue.put(message("lost")));
      assertTrue(error.isRetryable() && error.mayHaveTakenEffect());
      assertEquals(1, queue.getPartitionCount());
    }
  }

  @Test
  void aPeerThatDoesNotReadTimesOut() throws Exception {
    try (ServerSocket silent = new ServerSocket(0, 1, InetAddress.getLoopbackAddress());
        Queue queue = HQueue.builder("q").connect("127.0.0.1:" + silent.getLocalPort()).timeout(Duration.ofMillis(200)).build()) {
      failure(Code.TIMEOUT, () -> queue.put(new Message("t", new byte[15 << 20])));
    }
  }

  @Test
  void aRestartBetweenPutsGoesUnnoticed() throws Exception {
    Queue queue = BROKER.createQueue("restart", 1);
    queue.put(message("before"));
    BROKER.kill();
    Thread.sleep(50);
    assertFalse(failure(Code.UNREACHABLE, () -> queue.put(message("down"))).mayHaveTakenEffect());
    BROKER.start();
    queue.put(message("after"));
    assertEquals("before after", values(drain(queue.getQueueScanner(new Scan()))));
  }

  /** This is how a batch job connects to the broker of its split. */
  @Test
  void anAddressThatAnotherClusterNamedIsNotUsed() throws Exception {
    HQueue direct = (HQueue) BROKER.createQueue("named", 1);
    HQueueBuilder builder = HQueue.builder("named").connect(BROKER.getAddress());
    builder.namedBy = new Identity("another", 1L);
    failure(Code.UNREACHABLE, () -> builder.build().put(message("foreign")));
    builder.namedBy = direct.brokers.askAny(connection -> Identity.of(connection, "named"));
    try (Queue queue = builder.build()) {
      queue.put(message("ours"));
    }
    assertEquals("ours", values(drain(direct.getQueueScanner(new Scan()))));
  }

  @Test
  void invalidSettingsAreRejected() {
    for (String brokers : List.of("", "host", "a:1,", "a:70000", "zk://a:2181", "http://a:1")) {
      failure(Code.INVALID, () -> HQueue.builder("q").connect(brokers).build());
    }
    failure(Code.INVALID, () -> HQueue.builder("q").token("secret").build());
    assertFalse(failure(Code.INVALID, () -> HQueue.builder("q").tls().tokenFile(Path.of("hq_secret")).build()).toString().contains("hq_"));
  }

  @Test
  void anIdleConnectionKeepsNoLargeBuffer() throws Exception {
    BROKER.createQueue("large", 1);
    List<Queue> queues = new ArrayList<>();
    long before = liveBytes();
    for (int n = 0; n < 8; n++) {
      Queue queue = HQueue.builder("large").connect(BROKER.getAddress()).build();
      queues.add(queue);
      MessageID id = queue.put(new Message("t", new byte[3 << 20])).getId();
      assertEquals(1, drain(queue.getQueueScanner(new Scan(id, null))).size());
    }
    await(() -> liveBytes() - before < 16 << 20);
    for (Queue queue : queues) {
      queue.close();
    }
  }

  private static long liveBytes() {
    System.gc();
    return Runtime.getRuntime().totalMemory() - Runtime.getRuntime().freeMemory();
  }
}
