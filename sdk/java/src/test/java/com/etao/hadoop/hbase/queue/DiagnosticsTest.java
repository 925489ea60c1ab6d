package com.etao.hadoop.hbase.queue;

import static com.etao.hadoop.hbase.queue.Fixtures.await;
import static com.etao.hadoop.hbase.queue.Fixtures.drain;
import static com.etao.hadoop.hbase.queue.Fixtures.failure;
import static com.etao.hadoop.hbase.queue.Fixtures.message;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.testing.TestBroker;
import java.io.IOException;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

/** What the SDK and the broker tell each other about failures, delayed puts and options. */
class DiagnosticsTest {
  @RegisterExtension
  static final TestBroker BROKER = new TestBroker();

  @Test
  void aLongTraceKeepsBothEndsAndWholeCharacters() {
    for (String padding : List.of("", "x", "xx", "xxx")) {
      Throwable error = new IOException(padding + "\ud83d\ude00".repeat(2000) + padding);
      error.setStackTrace(new StackTraceElement[] {new StackTraceElement("Last", "frame", null, -1)});
      String trace = StackTrace.of(error);
      assertTrue(trace.getBytes(UTF_8).length <= 4096 && !trace.contains("\ufffd"), trace);
      assertTrue(trace.startsWith("java.io.IOException") && trace.contains("Last.frame"), trace);
    }
  }

  @Test
  void aReasonHasEachCauseOnce() {
    Throwable refused = new IOException("refused");
    Throwable quoting = new IllegalStateException(refused);
    assertEquals("cannot save; caused by: " + quoting, Reasons.withCauses("cannot save", new Exception("cannot save", quoting)));
    assertEquals("it was refused", Reasons.withCauses("it was refused", new Exception(refused)));
    assertEquals("failed; caused by: java.io.IOException", Reasons.withCauses("failed", new Exception(new IOException())));
    Throwable first = new Exception("first");
    first.initCause(new Exception("second", first));
    assertEquals("first; caused by: java.lang.Exception: second", Reasons.withCauses("first", first));
  }

  @Test
  void aReasonKeepsBothEndsDespiteAnUnprintableCause() throws Exception {
    Exception unprintable = new Exception() {
      @Override
      public String getMessage() {
        throw new IllegalStateException();
      }
    };
    Exception error = new Exception(new IOException("refused", unprintable));
    String reason = Reasons.fit(Reasons.withCauses("query" + "\ud83d\ude00".repeat(2000), error), 1024);
    assertTrue(reason.matches("query\\x{1f600}+\u2026\\x{1f600}+; caused by: java.io.IOException: refused"), reason);
  }

  @Test
  void theErrorOfARejectionHasItsCause() throws Exception {
    Queue queue = BROKER.createQueue("reasons", 1);
    queue.subscribe(new Subscription("s"), message -> {
      throw new RejectException("card_declined", new IOException("expired"));
    });
    String jobId = queue.put(message("a")).jobId();
    await(() -> queue.getJobStatus(jobId, "s").getError() != null);
    assertEquals("rejected: card_declined; caused by: java.io.IOException: expired", queue.getJobStatus(jobId, "s").getError());
  }

  @Test
  void theBrokerGetsTheTraceOfAFailureAndOfARejection() throws Exception {
    Queue queue = BROKER.createQueue("traces", 1);
    queue.subscribe(new Subscription("s").setOption("retry-min", "10ms"), message -> {
      Exception cause = new IOException("cause " + message.getAttempt());
      throw message.getAttempt() == 1 ? new IllegalStateException("failed", cause) : new RejectException("rejected", cause);
    });
    PutResult put = queue.put(message("a"));
    await(() -> queue.explain(put).getSubscribers().get("s").getState().equals("dead_lettered"));
    String attempts = BROKER.run("attempts", "traces", "s", "--format", "json");
    for (String part : List.of("Caused by: java.io.IOException: cause 1", "Caused by: java.io.IOException: cause 2", "DiagnosticsTest.java")) {
      assertTrue(attempts.contains(part), attempts);
    }
  }

  @Test
  void aDelayedPutIsExplainedByItsHandle() throws Exception {
    Queue queue = BROKER.createQueue("handles", 1);
    queue.subscribe(new Subscription("s"), message -> { });
    Instant due = Instant.ofEpochMilli(System.currentTimeMillis()).plus(Duration.ofHours(1));
    PutResult later = queue.put(message("later"), new PutOptions().setDeliverAt(due));
    Explanation pending = queue.explain(later);
    assertEquals(List.of("delayed", due, Map.of()), List.of(pending.getState(), pending.getDeliverAt(), pending.getSubscribers()));
    assertNull(pending.getId());
    queue.cancel(later.getHandle());
    assertEquals("cancelled", queue.explain(later.getHandle()).getState());
    PutResult soon = queue.put(message("soon"), new PutOptions().setDelay(Duration.ofMillis(1)));
    await(() -> queue.explain(soon).getSubscribers().values().stream().anyMatch(standing -> standing.getState().equals("delivered")));
    assertEquals(drain(queue.getQueueScanner(new Scan())).get(0).getId(), queue.explain(soon).getId());
  }

  @Test
  void anInvalidOptionIsRefusedAlthoughTheSubscriberExists() throws Exception {
    Queue queue = BROKER.createQueue("invalid", 1);
    BROKER.run("add_subscriber", "invalid", "s");
    Subscription mistyped = new Subscription("s").setOption("max-atempts", "3");
    failure(Code.INVALID, () -> queue.createPullConsumer(mistyped));
    failure(Code.INVALID, () -> queue.createFetcher(new Scan()).locate(mistyped));
    failure(Code.INVALID, () -> queue.subscribe(mistyped, message -> { }));
    failure(Code.INVALID, () -> queue.subscribeBatches(mistyped, messages -> { }));
  }

  @Test
  void aDifferingOptionIsLoggedOnce() throws Exception {
    BROKER.createQueue("differing", 1);
    BROKER.run("add_subscriber", "differing", "s", "--max-attempts", "5");
    try (CapturedLog log = new CapturedLog();
        Proxy proxy = new Proxy(BROKER.getAddress());
        Queue queue = HQueue.builder("differing").connect(proxy.address()).build()) {
      queue.subscribe(new Subscription("s").setOption("max-attempts", "3"), message -> { });
      proxy.cut();
      await(() -> log.linesWith("differing is attached to").size() >= 2);
      assertEquals(1, log.linesWith("max-attempts").size());
    }
  }
}
