package com.etao.hadoop.hbase.queue;

import static com.etao.hadoop.hbase.queue.Fixtures.await;
import static com.etao.hadoop.hbase.queue.Fixtures.drain;
import static com.etao.hadoop.hbase.queue.Fixtures.failure;
import static com.etao.hadoop.hbase.queue.Fixtures.message;
import static com.etao.hadoop.hbase.queue.Fixtures.text;
import static com.etao.hadoop.hbase.queue.Fixtures.values;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.PutOptions.IfPending;
import com.etao.hadoop.hbase.queue.testing.TestBroker;
import java.time.Duration;
import java.util.List;
import java.util.Set;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

/** Named puts, schedules, cancel and explain. */
class NamedPutTest {
  @RegisterExtension
  static final TestBroker BROKER = new TestBroker();

  private static final Duration HOUR = Duration.ofHours(1);
  private static final int NO_REASON = 0;
  private static final int EARLIER_FAILED = 3;

  private static PutOptions named() {
    return new PutOptions().setName("n");
  }

  private static List<Message> released(Queue queue) throws Exception {
    await(() -> !drain(queue.getQueueScanner(new Scan())).isEmpty());
    return drain(queue.getQueueScanner(new Scan()));
  }

  private static MessageStanding standing(Queue queue, PutResult put) throws HQueueException {
    return queue.explain(put.getPartition(), put.getId()).get("s");
  }

  @Test
  void namesReplaceKeepAndCancel() throws Exception {
    Queue queue = BROKER.createQueue("names", 4);
    Message keyed = message("v").withKey("a");
    PutResult first = queue.put(keyed, named().setDelay(HOUR));
    PutResult second = queue.put(keyed, named().setDelay(HOUR));
    PutResult kept = queue.put(keyed, named().setDelay(HOUR).setIfPending(IfPending.KEEP));
    assertEquals(List.of(false, true, false), List.of(first.isReplaced(), second.isReplaced(), kept.isReplaced()));
    assertEquals(List.of(true, second.getHandle()), List.of(kept.isDuplicate(), kept.getHandle()));
    assertEquals(List.of(false, false, true), List.of(queue.cancel(first.getHandle()), queue.cancelNamed("n"), queue.cancel(kept.getHandle())));
    try (Queue missing = HQueue.builder("missing").connect(BROKER.getAddress()).build()) {
      failure(Code.NOT_FOUND, () -> missing.cancel(first.getHandle()));
      failure(Code.NOT_FOUND, () -> missing.cancelNamed("n"));
    }

    queue.put(message("later").withKey(""), named().setDelay(HOUR));
    assertTrue(queue.put(List.of(message(1), message(2)), named().setDelay(Duration.ZERO)).isReplaced());
    List<Message> messages = released(queue);
    assertEquals(List.of("1 2", "n"), List.of(values(messages), text(messages.get(1).getHeaders().get("hq-name"))));
  }

  @Test
  void aScheduleStaysPendingAfterAnOccurrence() throws Exception {
    Queue queue = BROKER.createQueue("schedules", 2);
    queue.put(message("weekly").withKey("a"), named().setCron("0 9 * * MON").setTimeZone("Asia/Tokyo"));
    String listed = BROKER.run("delayed", "list", "schedules", "--format", "json");
    assertTrue(listed.contains("0 9 * * MON") && listed.contains("Asia/Tokyo"), listed);
    assertTrue(queue.cancelNamed("n", "a"));
    queue.put(message("hourly"), named().setEvery(HOUR).setDelay(Duration.ZERO));
    assertTrue(released(queue).get(0).getHeaders().containsKey("hq-due"));
    assertEquals(List.of(true, false), List.of(queue.cancelNamed("n"), queue.cancelNamed("n")));
  }

  @Test
  void optionsThatWouldBeDroppedAreRefusedBeforeACall() throws Exception {
    for (Fixtures.Action set : List.<Fixtures.Action>of(
        () -> named().setName(""), () -> named().setCron(""), () -> named().setTimeZone(""), () -> named().setEvery(Duration.ofNanos(1)))) {
      assertThrows(IllegalArgumentException.class, set::run);
    }
    // Any call would fail with CLOSED.
    Queue queue = HQueue.builder("closed").connect(BROKER.getAddress()).build();
    queue.close();
    for (PutOptions options : List.of(
        new PutOptions().setDelay(HOUR).setIfPending(IfPending.REPLACE),
        new PutOptions().setCron("* * * * *"),
        new PutOptions().setEvery(HOUR),
        named(),
        named().setEvery(HOUR).setTimeZone("UTC"),
        named().setEvery(HOUR).setCron("* * * * *"),
        named().setDelay(HOUR).setPartition((short) 0),
        named().setDelay(HOUR).setIdempotencyKey("i"))) {
      failure(Code.INVALID, () -> queue.put(message("v"), options));
    }
    failure(Code.INVALID, () -> queue.put(List.of(), named().setDelay(HOUR)));
    failure(Code.INVALID, () -> queue.put(List.of(message(1), message(2)), named().setEvery(HOUR)));
  }

  @Test
  void onlyCertainFailuresAreRetriedAndAnUnknownMethodIsReported() throws Exception {
    Queue direct = BROKER.createQueue("retries", 1);
    try (Proxy proxy = new Proxy(BROKER.getAddress()); Queue queue = HQueue.builder("retries").connect(proxy.address()).build()) {
      for (Fixtures.Action call : List.<Fixtures.Action>of(
          () -> assertFalse(queue.put(message("v"), named().setDelay(HOUR)).isReplaced()), () -> assertTrue(queue.cancelNamed("n")))) {
        proxy.busyReasons.add(NO_REASON);
        assertTrue(failure(Code.BUSY, call).mayHaveTakenEffect());
        proxy.hidden = Set.of("publishNamed", "cancelNamed");
        assertTrue(failure(Code.UNSUPPORTED, call).getMessage().contains("upgrade"));
        proxy.hidden = Set.of();
        proxy.busyReasons.add(EARLIER_FAILED);
        call.run();
      }
    }
    assertFalse(direct.cancelNamed("n"));
  }

  @Test
  void explainFollowsAMessage() throws Exception {
    Queue queue = BROKER.createQueue("explain", 2);
    BROKER.run("add_subscriber", "explain", "s");
    PutResult bad = queue.put(message("v"));
    PutResult good = queue.put(message("v").withKey("a"));
    assertEquals("waiting", standing(queue, bad).getState());
    try (HQueueSubscriber subscriber = queue.subscribe(new Subscription("s"), message -> {
      if (message.getKey() == null) {
        throw new RejectException("no customer");
      }
    })) {
      await(() -> standing(queue, bad).getState().equals("dead_lettered") && standing(queue, good).getState().equals("delivered"));
    }
    MessageStanding letter = standing(queue, bad);
    assertTrue(letter.getLastError().contains("no customer"), letter.toString());
    assertEquals(1, letter.getAttempts());
    assertNotNull(letter.getLetterId());
    assertNotNull(standing(queue, good).getTime());
  }
}
