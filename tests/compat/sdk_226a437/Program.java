import com.etao.hadoop.hbase.queue.*;
import java.io.Closeable;
import java.time.Duration;
import java.util.Collections;
import java.util.HexFormat;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;

/** A program that uses what commit 226a437 added to the Java SDK. Run it with assertions enabled. Frozen: do not edit. */
public final class Program {
  private static final Duration WAIT = Duration.ofSeconds(60);
  private static final short FIRST = 0;

  /** HQUEUE_CONNECT names a broker that has the empty queue q with two partitions. */
  public static void main(String[] arguments) throws Exception {
    CompletableFuture<HQueueException> reported = new CompletableFuture<>();
    HQueueClient client = HQueueClient.builder().fromEnvironment().listenerThreads(4).onError(reported::complete).buildClient();
    try (Closeable closing = client) {
      Queue queue = client.queue("orders");
      assert queue.createIfMissing(1, Duration.ofDays(1)) && !client.queue("q").createIfMissing(1, Duration.ofDays(1));
      produce(queue);
      assert reported.get().getCode() == HQueueException.Code.INVALID;
      fetch(queue);
      listen(client, queue);
      queue.close(WAIT);
      client.close(WAIT);
    }
    Bookmark stored = Bookmark.fromBytes(HexFormat.of().parseHex("01" + "0000000000000009" + "0003" + "00000000000000640002" + "0000000000000007"));
    assert stored.getPartition() == 3 && stored.getId().equals(new MessageID(100, (short) 2));
  }

  /** Only the message a has the prefix "order." and the region "eu". */
  private static void produce(Queue queue) throws Exception {
    Producer producer = queue.createProducer();
    producer.send(new Message("order.paid", "a").withHeader("region", "eu"), WAIT);
    producer.send(FIRST, new Message("order.paid", "b"), WAIT);
    producer.flush(WAIT);
    producer.close(WAIT);

    Producer strict = queue.createProducer().stopAtFirstFailure();
    for (Message message : List.of(new Message("", "no topic"), new Message("t", "after the failure"))) {
      try {
        throw new AssertionError(strict.send(message).get());
      } catch (ExecutionException error) {
        assert error.getCause() instanceof HQueueException;
      }
    }
    try {
      strict.close();
      throw new AssertionError("the failure was not reported");
    } catch (HQueueException error) {
      assert error.getCode() == HQueueException.Code.INVALID;
    }
  }

  private static Subscription subscription(String name) {
    return new Subscription(name).topicPrefixes("order.").match("region", "eu").setStart("earliest");
  }

  private static void fetch(Queue queue) throws HQueueException {
    Fetcher fetcher = queue.createFetcher(new Scan().topicPrefixes("order.").match("region", "eu"));
    for (List<Bookmark> from : List.of(fetcher.origins(), fetcher.locate("earliest"), fetcher.locate(subscription("fetch")))) {
      Fetched fetched = fetcher.fetch(from, WAIT).get(0);
      assert fetched.getMessages().size() == 1 && fetched.getNext(0).getId().equals(fetched.getMessages().get(0).getId());
      assert !fetched.hasGap() && !fetched.isRecreated() && fetched.getPartitionCount() == 1;
      assert fetched.getCaughtUpMs() > 0 && fetched.getRemaining() == 0;
      Bookmark copy = Bookmark.fromBytes(fetched.getNext().toBytes());
      assert copy.equals(fetched.getNext()) && copy.hashCode() == fetched.getNext().hashCode();
    }
    assert queue.getLag("fetch").getMessages() > 0;
    fetcher.commit(subscription("fetch"), Collections.singleton(fetcher.locate("latest").get(0)));
    Lag lag = queue.getLag("fetch");
    assert lag.getMessages() == 0 && lag.getAge().isZero() && lag.isExact();
  }

  private static void listen(HQueueClient client, Queue queue) throws Exception {
    CountDownLatch calls = new CountDownLatch(2);
    CompletableFuture<String> stopped = new CompletableFuture<>();
    HQueueSubscriber subscriber = queue.subscribe(subscription("listen"), message -> {
      calls.countDown();
      if (calls.getCount() > 0) {
        throw new BusyException("later", Duration.ofMillis(10));
      }
      while (!message.isStopping() && !message.isAbandoned()) {
        Thread.sleep(10);
      }
      stopped.complete(message.getText() + message.getAttempt());
    });
    calls.await();
    client.stop("finished");
    client.run();
    assert stopped.get().equals("a1") && subscriber.getLastError() == null && isFinal(subscriber.getState());
  }

  /** A switch expression without a default stops compiling if the enum grows. */
  private static boolean isFinal(HQueueSubscriber.State state) {
    return switch (state) {
      case ACTIVE, CONNECTING, REFUSED, STOPPING -> false;
      case STOPPED -> true;
    };
  }
}
