package com.etao.hadoop.hbase.queue;

import static com.etao.hadoop.hbase.queue.Fixtures.drain;
import static com.etao.hadoop.hbase.queue.Fixtures.failure;
import static com.etao.hadoop.hbase.queue.Fixtures.message;
import static com.etao.hadoop.hbase.queue.Fixtures.putWords;
import static com.etao.hadoop.hbase.queue.Fixtures.values;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.testing.TestBroker;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class ReadTest {
  private static final Duration LONG = Duration.ofSeconds(60);

  @RegisterExtension
  static final TestBroker BROKER = new TestBroker();

  @Test
  void scannersApplyRangesAndTopics() throws Exception {
    Queue queue = BROKER.createQueue("ranges", 3);
    List<MessageID> ids = putWords(queue, 0, "a b c d").getIds();
    queue.put((short) 2, List.of(message("e"), new Message("u", "f")));
    assertEquals("a b c d e f", values(drain(queue.getQueueScanner(new Scan().setBatchSize(3)))));
    assertEquals("b c", values(drain(queue.getPartitionScanner((short) 0, new Scan(ids.get(1), ids.get(3))))));
    Map<Short, Scan> scans = Map.of((short) 2, new Scan().addTopic("u"), (short) 0, new Scan(ids.get(3), null));
    assertEquals("d f", values(drain(queue.getCombinedPartitionScanner(scans))));
    failure(Code.INVALID, queue.getPartitionScanner((short) 3, new Scan())::next);
  }

  @Test
  void aScannerResumesAfterACrash() throws Exception {
    Queue queue = BROKER.createQueue("resume", 1);
    putWords(queue, 0, "a b c d e");
    QueueScanner scanner = queue.getQueueScanner(new Scan().setBatchSize(1));
    assertEquals("a", values(scanner.nextBatch()));
    BROKER.kill();
    BROKER.start();
    assertEquals("b c d e", values(drain(scanner)));
  }

  @Test
  void damagedMessagesAreCounted() throws Exception {
    Queue queue = BROKER.createQueue("damage", 1);
    for (String value : List.of("before", "to-be-damaged", "after")) {
      queue.put(message(value));
    }
    BROKER.kill();
    Path segment;
    try (Stream<Path> files = Files.list(BROKER.getDataDirectory().resolve("queues/damage"))) {
      segment = files.filter(file -> file.toString().endsWith(".segment")).findAny().orElseThrow();
    }
    Files.writeString(segment, Files.readString(segment, StandardCharsets.ISO_8859_1).replace("to-be", "is-so"), StandardCharsets.ISO_8859_1);
    BROKER.start();
    QueueScanner scanner = queue.getQueueScanner(new Scan());
    assertEquals("before after", values(drain(scanner)));
    PullConsumer consumer = queue.createPullConsumer(new Subscription("s").setStart("earliest"));
    assertEquals("before after", values(List.of(consumer.next(LONG), consumer.next(LONG))));
    assertEquals(List.of(1L, 1L), List.of(scanner.getDamaged(), consumer.getDamaged()));
  }

  @Test
  void aCommitCoversOnlyWhatWasReturnedAndDoesNotUndoASeek() throws Exception {
    Queue queue = BROKER.createQueue("pull", 1);
    putWords(queue, 0, "a b c");
    Subscription subscription = new Subscription("s").setStart("earliest");
    try (PullConsumer consumer = queue.createPullConsumer(subscription)) {
      assertEquals("a", consumer.next(LONG).getText());
      assertTrue(consumer.commit());
      assertEquals("b", consumer.next(LONG).getText());
    }
    try (PullConsumer consumer = queue.createPullConsumer(subscription)) {
      assertEquals("b", consumer.next(LONG).getText());
      BROKER.run("seek", "pull", "s", "earliest");
      assertFalse(consumer.commit());
      assertEquals("a b c", values(List.of(consumer.next(LONG), consumer.next(LONG), consumer.next(LONG))));
      assertNull(consumer.next(Duration.ZERO));
    }
  }

  @Test
  void aWaitingConsumerSeesEveryPartitionIncludingNewOnes() throws Exception {
    Queue queue = BROKER.createQueue("wide", 2);
    try (PullConsumer consumer = queue.createPullConsumer(new Subscription("s"))) {
      assertNull(consumer.next(Duration.ofMillis(50)));
      BROKER.run("alter", "wide", "--partitions", "100", "--yes");
      for (short partition : new short[] {99, 0, 50}) {
        queue.put(message("v"), new PutOptions().setPartition(partition).setDelay(Duration.ofMillis(100)));
        assertEquals(partition, consumer.next(LONG).getPartition());
      }
    }
  }

  @Test
  void aPullConsumerAndAScannerLeaveASilentBroker() throws Exception {
    Queue direct = BROKER.createQueue("silent", 1);
    putWords(direct, 0, "a");
    try (Proxy proxy = new Proxy(BROKER.getAddress())) {
      HQueueBuilder builder = HQueue.builder("silent").connect(proxy.address() + "," + BROKER.getAddress()).timeout(Duration.ofHours(1));
      try (Queue pulled = builder.build(); Queue scanned = builder.build()) {
        PullConsumer consumer = pulled.createPullConsumer(new Subscription("s").setStart("earliest"));
        MessageScanner scanner = scanned.getQueueScanner(new Scan());
        proxy.dropsReplies = true;
        assertEquals("a", consumer.next(Duration.ZERO).getText());
        assertEquals("a", values(drain(scanner)));
      }
    }
  }

  @Test
  void aPullCanAddTopicsToThoseOfItsSubscriberButNotLeaveAnyOut() throws Exception {
    Queue queue = BROKER.createQueue("filters", 1);
    queue.put(List.of(new Message("b", "b"), new Message("a", "a")));
    try (PullConsumer pull = queue.createPullConsumer(new Subscription("s", Set.of("a")).setStart("earliest"))) {
      assertEquals("a", pull.next(LONG).getText());
    }
    try (PullConsumer pull = queue.createPullConsumer(new Subscription("s", Set.of("a", "b")))) {
      assertEquals("b", pull.next(LONG).getText());
    }
    try (PullConsumer pull = queue.createPullConsumer(new Subscription("s", Set.of("b")))) {
      failure(Code.WRONG_STATE, () -> pull.next(LONG));
    }
  }
}
