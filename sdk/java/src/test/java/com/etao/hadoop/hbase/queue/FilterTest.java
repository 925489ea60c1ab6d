package com.etao.hadoop.hbase.queue;

import static com.etao.hadoop.hbase.queue.Fixtures.drain;
import static com.etao.hadoop.hbase.queue.Fixtures.failure;
import static com.etao.hadoop.hbase.queue.Fixtures.values;
import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.testing.TestBroker;
import java.time.Duration;
import java.util.List;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class FilterTest {
  private static final Duration LONG = Duration.ofSeconds(60);

  @RegisterExtension
  static final TestBroker BROKER = new TestBroker();

  private static Subscription filtered(String name) {
    return new Subscription(name, Set.of("refund")).topicPrefixes("order.").match("region", "eu").setStart("earliest");
  }

  @Test
  void scansPullsAndSubscribersSelectTheSameMessages() throws Exception {
    Queue queue = BROKER.createQueue("filters", 1);
    for (String sample : List.of("order.paid us a", "order.paid eu b", "orders eu c", "refund eu d")) {
      String[] parts = sample.split(" ");
      queue.put(new Message(parts[0], parts[2]).withHeader("region", parts[1]));
    }
    assertEquals("b d", values(drain(queue.getQueueScanner(new Scan().addTopic("refund").topicPrefixes("order.").match("region", "eu")))));
    try (PullConsumer consumer = queue.createPullConsumer(filtered("pulled"))) {
      assertEquals("b d", values(List.of(consumer.next(LONG), consumer.next(LONG))));
    }
    assertEquals(2, queue.getLag("pulled").getMessages());
    failure(Code.WRONG_STATE, () -> queue.createPullConsumer(filtered("pulled").match("tier", "gold")).next(LONG));

    BlockingQueue<Message> received = new LinkedBlockingQueue<>();
    try (HQueueSubscriber subscriber = queue.subscribe(filtered("attached"), received::add)) {
      assertEquals("b d", values(List.of(received.poll(60, SECONDS), received.poll(60, SECONDS))));
      subscriber.stop("the test is over");
    }
  }

  @Test
  void aHeaderCannotHaveTwoValues() {
    assertThrows(IllegalArgumentException.class, () -> filtered("s").match("region", "us"));
  }
}
