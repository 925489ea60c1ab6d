import static java.nio.charset.StandardCharsets.UTF_8;

import com.etao.hadoop.hbase.queue.Message;
import com.etao.hadoop.hbase.queue.Producer;
import com.etao.hadoop.hbase.queue.flink.HQueueEndpoint;
import com.etao.hadoop.hbase.queue.flink.HQueueSource;
import com.etao.hadoop.hbase.queue.testing.TestBroker;
import java.io.IOException;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.RichFlatMapFunction;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.connector.source.Source;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.sink.v2.DiscardingSink;
import org.apache.flink.util.Collector;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Reads the same backlog from HQueue and from Kafka with the same job. Arguments: Kafka's jars, an empty directory, and MB per backlog. */
public final class SourceBench {
  private static final int PARTITIONS = 8;
  private static final int ROUNDS = 5;
  private static final AtomicLong FIRST_NANOS = new AtomicLong();
  private static final AtomicLong LAST_NANOS = new AtomicLong();
  private static final AtomicLong BYTES = new AtomicLong();

  /** Times the records themselves, which leaves out Flink's start and its final checkpoint. */
  private static final class Tally extends RichFlatMapFunction<String, String> {
    private static final long serialVersionUID = 1;
    private long records;
    private long bytes;

    @Override
    public void flatMap(String record, Collector<String> out) {
      bytes += record.length();
      if (records++ % 256 == 0) {
        FIRST_NANOS.compareAndSet(0, System.nanoTime());
        LAST_NANOS.set(System.nanoTime());
      }
    }

    @Override
    public void close() {
      BYTES.addAndGet(bytes);
    }
  }

  public static void main(String[] args) throws Exception {
    String kafkaAddress = freeAddress();
    Process kafka = startKafka(args[0], Path.of(args[1]), kafkaAddress);
    try (TestBroker broker = new TestBroker()) {
      broker.start();
      for (int size : new int[] {100, 1000}) {
        compare(broker, kafkaAddress, size, Long.parseLong(args[2]) * 1_000_000 / size);
      }
    } finally {
      kafka.destroyForcibly().waitFor();
    }
  }

  private static void compare(TestBroker broker, String kafka, int size, long count) throws Exception {
    String name = "bench-" + size;
    byte[] value = "x".repeat(size).getBytes(UTF_8);
    try (Producer producer = broker.createQueue(name, PARTITIONS).createProducer()) {
      Message message = new Message("t", value);
      for (long index = 0; index < count; index++) {
        producer.send((short) (index % PARTITIONS), message);
      }
    }
    fillKafka(kafka, name, value, count);
    List<Source<String, ?, ?>> sources = List.of(
        HQueueSource.builder(HQueueEndpoint.of(broker.getAddress(), name)).stop("latest").build(new SimpleStringSchema()),
        KafkaSource.<String>builder().setBootstrapServers(kafka).setTopics(name).setBounded(OffsetsInitializer.latest())
            .setValueOnlyDeserializer(new SimpleStringSchema()).build());
    long[][] rates = new long[2][ROUNDS];
    // The first round warms up the JVMs, and the second overwrites it.
    for (int round = -1; round < ROUNDS; round++) {
      for (int side = 0; side < 2; side++) {
        rates[side][Math.max(round, 0)] = measure(sources.get(side), count, size);
      }
    }
    System.out.printf("%d messages of %d bytes, per second: HQueue %s, Kafka %s%n", count, size, summary(rates[0]), summary(rates[1]));
  }

  private static String summary(long[] rates) {
    Arrays.sort(rates);
    return String.format(Locale.ROOT, "%,d (%,d to %,d)", rates[ROUNDS / 2], rates[0], rates[ROUNDS - 1]);
  }

  private static long measure(Source<String, ?, ?> source, long count, int size) throws Exception {
    FIRST_NANOS.set(0);
    BYTES.set(0);
    Configuration settings = Configuration.fromMap(Map.of("restart-strategy.type", "none", "rest.bind-address", "127.0.0.1"));
    StreamExecutionEnvironment environment = StreamExecutionEnvironment.createLocalEnvironment(2, settings).enableCheckpointing(1000);
    environment.fromSource(source, WatermarkStrategy.noWatermarks(), "source").flatMap(new Tally()).sinkTo(new DiscardingSink<>());
    environment.execute();
    if (BYTES.get() != count * size) {
      throw new IllegalStateException("read " + BYTES.get() + " bytes instead of " + count * size);
    }
    return Math.round(count * 1e9 / (LAST_NANOS.get() - FIRST_NANOS.get()));
  }

  /** Large batches are the cheapest for Kafka to read. */
  private static void fillKafka(String address, String topic, byte[] value, long count) throws Exception {
    Map<String, Object> settings = Map.of("bootstrap.servers", address, "batch.size", 256 << 10, "linger.ms", 100,
        "max.in.flight.requests.per.connection", 1, "default.api.timeout.ms", 300_000);
    try (Admin admin = Admin.create(settings)) {
      admin.createTopics(List.of(new NewTopic(topic, PARTITIONS, (short) 1))).all().get();
    }
    try (KafkaProducer<byte[], byte[]> producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
      for (long index = 0; index < count; index++) {
        producer.send(new ProducerRecord<>(topic, (int) (index % PARTITIONS), null, value));
      }
    }
  }

  private static Process startKafka(String jars, Path directory, String address) throws Exception {
    String controller = freeAddress();
    String settings = Files.write(directory.resolve("server.properties"), List.of("process.roles=broker,controller", "node.id=1",
        "controller.quorum.voters=1@" + controller, "listeners=PLAINTEXT://" + address + ",CONTROLLER://" + controller,
        "controller.listener.names=CONTROLLER", "log.dirs=" + directory.resolve("logs"))).toString();
    ProcessBuilder java = new ProcessBuilder().redirectOutput(ProcessBuilder.Redirect.DISCARD).redirectError(ProcessBuilder.Redirect.INHERIT);
    if (java.command("java", "-cp", jars + "/*", "kafka.tools.StorageTool", "format", "-t", "aHF1ZXVlLWJlbmNoLTAwMQ", "-c", settings).start().waitFor() != 0) {
      throw new IOException("cannot format Kafka's directory");
    }
    return java.command("java", "-Xms1g", "-Xmx1g", "-cp", jars + "/*", "kafka.Kafka", settings).start();
  }

  private static String freeAddress() throws IOException {
    try (ServerSocket socket = new ServerSocket(0)) {
      return "127.0.0.1:" + socket.getLocalPort();
    }
  }
}
