import com.etao.hadoop.hbase.queue.*;
import java.io.Closeable;
import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.atomic.AtomicInteger;
import javax.net.ssl.SSLContext;

/** A program that uses the Java SDK as it was at commit 9ad9738. Run it with assertions enabled. Frozen: do not edit. */
public final class Program {
  private static final Duration WAIT = Duration.ofSeconds(60);
  private static final short FIRST = 0;
  private static final byte[] TOPIC = {'t'};

  /** Implements only the methods that were abstract. */
  private static final class Wrapper implements Queue {
    private final HQueue inner;

    Wrapper(HQueue inner) {
      this.inner = inner;
    }

    @Override
    public PutResult put(List<Message> messages, PutOptions options) throws HQueueException {
      return inner.put(messages, options);
    }

    @Override
    public Producer createProducer() throws HQueueException {
      return inner.createProducer();
    }

    @Override
    public HQueueSubscriber createSubscriber(Subscription subscription, List<MessageListener> listeners) throws HQueueException {
      return inner.createSubscriber(subscription, listeners);
    }

    @Override
    public HQueueSubscriber subscribeBatches(Subscription subscription, BatchListener listener) throws HQueueException {
      return inner.subscribeBatches(subscription, listener);
    }

    @Override
    public PullConsumer createPullConsumer(Subscription subscription) throws HQueueException {
      return inner.createPullConsumer(subscription);
    }

    @Override
    public QueueScanner getQueueScanner(Scan scan) throws HQueueException {
      return inner.getQueueScanner(scan);
    }

    @Override
    public PartitionScanner getPartitionScanner(short partition, Scan scan) throws HQueueException {
      return inner.getPartitionScanner(partition, scan);
    }

    @Override
    public CombinedPartitionScanner getCombinedPartitionScanner(Map<Short, Scan> scans) throws HQueueException {
      return inner.getCombinedPartitionScanner(scans);
    }

    @Override
    public int getPartitionCount() throws HQueueException {
      return inner.getPartitionCount();
    }

    @Override
    public void close() throws HQueueException {
      inner.close();
    }
  }

  /** Is busy with the first message, and then rejects it. */
  private static final class Listener implements MessageListener, BatchListener {
    private final AtomicInteger calls = new AtomicInteger();
    private final CompletableFuture<Message> consumed = new CompletableFuture<>();

    @Override
    public void onMessage(Message message) throws Exception {
      switch (calls.getAndIncrement()) {
        case 0: throw new BusyException("busy") { };
        case 1: throw new RejectException("rejected") { };
        default: consumed.complete(message);
      }
    }

    @Override
    public void onMessages(List<Message> messages) throws Exception {
      try {
        onMessage(messages.get(0));
      } catch (RuntimeException error) {
        throw new BatchException(0, error);
      }
    }
  }

  /** HQUEUE_CONNECT names a broker that has the empty queue q with two partitions. */
  public static void main(String[] arguments) throws Exception {
    values();
    HQueueBuilder builder = HQueue.builder("q").fromEnvironment().connect(System.getenv("HQUEUE_CONNECT"));
    try (Queue queue = new Wrapper(builder.connectTimeout(WAIT).timeout(WAIT).retryFor(WAIT).bufferBytes(1 << 20).build())) {
      MessageID first = put(queue);
      read(queue, first);
      listen(queue, first);
    }
    try (Queue missing = new HQueue("missing")) {
      throw new AssertionError(missing.put(new Message("t", "v")));
    } catch (IOException error) {
      HQueueException refusal = (HQueueException) error;
      assert refusal.getCode() == HQueueException.Code.NOT_FOUND && !refusal.isRetryable() && !refusal.mayHaveTakenEffect();
    }
  }

  /** This method is only compiled. The conformance suite connects with credentials. */
  static HQueueBuilder secure(HQueueBuilder builder, Path file, SSLContext context) {
    return builder.tls().tlsCa(file).tlsIdentity(file, file).sslContext(context).token("token").tokenFile(file);
  }

  private static void values() {
    MessageID id = new MessageID(5, (short) 1);
    Comparable<MessageID> next = new MessageID(5).successor();
    assert next.equals(id) && next.hashCode() == id.hashCode() && next.compareTo(id) == 0;
    assert id.getTimestamp() == 5 && id.getSequenceID() == 1 && id.toString().equals("5:1");
    Pair<Short, MessageID> pair = new Pair<>(FIRST, id);
    assert pair.equals(new Pair<>(pair.getFirst(), pair.getSecond()));
    assert HQueue.partitionOf(new Message("t", TOPIC).withKey("foobar").getKey(), 1000) == 968;
  }

  /** Stores a, b, c and d under the topic t in the first partition, and returns the id of a. */
  private static MessageID put(Queue queue) throws Exception {
    Message message = new Message(TOPIC, new byte[] {'a'}).withHeader("text", "t").withHeader("bytes", TOPIC);
    PutOptions once = new PutOptions().setPartition(FIRST).setIdempotencyKey("once");
    PutResult first = queue.put(message, once);
    assert first.getPartition() == FIRST && queue.put(message, once).isDuplicate();
    queue.put(FIRST, new Message("t", "b"));
    queue.put(FIRST, Collections.singletonList(new Message("t", "c")));
    Message other = new Message("other", "v").withKey(TOPIC);
    short keyed = HQueue.partitionOf(TOPIC, queue.getPartitionCount());
    assert queue.put(other).getPartition() == keyed && queue.put(Arrays.asList(other, other)).getIds().size() == 2;
    assert queue.put(other, new PutOptions().setDelay(Duration.ofHours(1))).getHandle() != null;
    assert queue.put(other, new PutOptions().setDeliverAt(Instant.now().plusSeconds(3600))).getIds().isEmpty();
    try (Producer producer = queue.createProducer()) {
      CompletableFuture<PutResult> sent = producer.send(other);
      producer.send(FIRST, new Message("t", "d"));
      producer.flush();
      assert sent.isDone() && sent.get().getPartition() == keyed;
    }
    return first.getId();
  }

  private static String texts(MessageScanner scanner) throws IOException {
    try (Closeable closing = scanner) {
      StringBuilder texts = new StringBuilder(scanner.next().getText());
      for (List<Message> batch; !(batch = scanner.nextBatch()).isEmpty();) {
        batch.forEach(message -> texts.append(message.getText()));
      }
      assert scanner.next() == null && scanner.getDamaged() == 0 && scanner.getExpired() == 0;
      return texts.toString();
    }
  }

  private static void read(Queue queue, MessageID first) throws IOException {
    assert texts(queue.getQueueScanner(new Scan().addTopic("t").setBatchSize(2))).equals("abcd");
    assert texts(queue.getPartitionScanner(FIRST, new Scan(first, first.successor()))).equals("a");
    Scan rest = new Scan(first.successor(), null).addTopic(TOPIC);
    assert texts(queue.getCombinedPartitionScanner(Collections.singletonMap(FIRST, rest))).equals("bcd");
    try (PullConsumer pull = queue.createPullConsumer(subscription("pull"))) {
      Message message = pull.next(WAIT);
      assert message.getId().equals(first) && message.getPartition() == FIRST && message.getValue()[0] == 'a';
      assert Arrays.equals(message.getTopic(), message.getHeaders().get("bytes"));
      assert pull.commit() && pull.getDamaged() == 0;
    }
  }

  private static Subscription subscription(String name) {
    return new Subscription(name, Collections.singleton("t")).setStart("earliest").setOption("retry-min", "10ms");
  }

  private static void listen(Queue queue, MessageID first) throws Exception {
    Listener single = new Listener();
    Subscription tuned = subscription("single").setConcurrency(2).setExecutor(ForkJoinPool.commonPool()).setDrainTimeout(WAIT);
    HQueueSubscriber subscriber = queue.createSubscriber(tuned, Collections.singletonList(single));
    subscriber.start();
    assert single.consumed.get().getText().equals("b") && single.consumed.get().getAttempt() == 1;
    subscriber.stop("finished");
    subscriber.awaitStop();

    Listener batches = new Listener();
    try (HQueueSubscriber running = queue.subscribeBatches(subscription("batches"), batches::onMessages)) {
      assert batches.consumed.get().getText().equals("b");
    }
    CompletableFuture<Message> consumed = new CompletableFuture<>();
    Subscription partial = new Subscription("partial").addPartitions(Collections.singleton(new Pair<>(FIRST, first)));
    try (HQueueSubscriber running = queue.subscribe(partial, consumed::complete)) {
      assert consumed.get().getId().equals(first);
    }
  }
}
