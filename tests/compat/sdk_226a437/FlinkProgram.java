import com.etao.hadoop.hbase.queue.*;
import com.etao.hadoop.hbase.queue.flink.*;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.DeserializationSchema;
import org.apache.flink.api.common.serialization.SerializationSchema;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.connector.sink2.Sink;
import org.apache.flink.api.connector.source.Source;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.table.api.bridge.java.StreamTableEnvironment;
import org.apache.flink.util.Collector;

/** Jobs that use the Flink connector as it was at commit 226a437. Run them with assertions enabled. Frozen: do not edit. */
public final class FlinkProgram {
  private static final String BROKER = System.getenv("HQUEUE_CONNECT");

  /** Turns a message into its topic, and a record into a message with the topic "topics". */
  private static final class Topics implements MessageDeserializer<String>, MessageSerializer<String> {
    private static final long serialVersionUID = 1;
    private transient String opened;

    @Override
    public void open(DeserializationSchema.InitializationContext context) throws Exception {
      opened = "topic ";
    }

    @Override
    public void open(SerializationSchema.InitializationContext context) throws Exception {
      opened = "topics";
    }

    @Override
    public void deserialize(Message message, Collector<String> out) throws IOException {
      out.collect(opened + new String(message.getTopic(), "UTF-8"));
    }

    @Override
    public Message serialize(String record) throws IOException {
      return new Message(opened, record);
    }
  }

  /** HQUEUE_CONNECT names a broker that has the empty queue q with two partitions. */
  public static void main(String[] arguments) throws Exception {
    try (Queue in = new HQueue("q"); Queue out = new HQueue("out")) {
      out.createIfMissing(1, Duration.ofDays(1));
      for (String topic : List.of("order.paid", "refund", "other")) {
        in.put(new Message(topic, "in " + topic).withKey("k").withHeader("region", "eu"));
        in.put(new Message(topic, "elsewhere"));
      }
      StreamExecutionEnvironment environment = StreamExecutionEnvironment.createLocalEnvironment(1, Configuration.fromMap(Map.of(
          "rest.bind-address", "127.0.0.1", "jobmanager.bind-host", "127.0.0.1", "taskmanager.bind-host", "127.0.0.1")));
      addStreams(environment);
      addSql(StreamTableEnvironment.create(environment));
      environment.execute();
      assert texts(out, "values").equals(List.of("in order.paid", "in refund"));
      assert texts(out, "topics").equals(List.of("topic order.paid", "topic refund"));
      assert texts(out, "rows").equals(List.of("in order.paid", "in refund"));
    }
  }

  private static void addStreams(StreamExecutionEnvironment environment) {
    HQueueEndpoint out = HQueueEndpoint.of(BROKER, "out");
    HQueueSource.Builder builder = HQueueSource.builder(HQueueEndpoint.of(BROKER, "q")).start("-10m").stop("latest").subscriber("job")
        .topics("refund").topicPrefixes("order.").match("region", "eu").idWatermarks(Duration.ofSeconds(1))
        .discoveryInterval(Duration.ofSeconds(1)).failOnDataLoss(true);
    Source<String, PartitionSplit, EnumeratorState> values = builder.build(new SimpleStringSchema());
    Sink<String> sink = HQueueSink.of(out, MessageSerializer.ofValue("values", new SimpleStringSchema()));
    environment.fromSource(values, WatermarkStrategy.noWatermarks(), "values").sinkTo(sink);
    HQueueSource<String> topics = builder.start("subscriber").build(Types.STRING, new Topics());
    environment.fromSource(topics, WatermarkStrategy.noWatermarks(), "topics").sinkTo(HQueueSink.of(out, new Topics()));

    // These are only built. The connector's own tests connect with credentials.
    HQueueEndpoint secure = out.withTls().withTlsCa("ca.pem").withTlsIdentity("job.pem", "job.key").withToken("token").withTokenFile("token");
    HQueueSource.builder(secure).build(Types.STRING, MessageDeserializer.ofValue(new SimpleStringSchema()));
    HQueueSource.builder(secure).build(Types.STRING, (message, records) -> records.collect(message.getText()));
    HQueueSink.of(secure, (String record) -> new Message("t", record));
  }

  private static void addSql(StreamTableEnvironment tables) {
    String common = "'connector' = 'hqueue', 'connect' = '" + BROKER + "', 'format' = 'raw', 'tls' = 'false'";
    tables.executeSql("""
        CREATE TABLE source (line STRING, topic STRING METADATA, `key` BYTES METADATA, headers MAP<STRING, BYTES> METADATA,
          id STRING METADATA VIRTUAL, `partition` INT METADATA VIRTUAL, ts TIMESTAMP_LTZ(3) METADATA FROM 'timestamp' VIRTUAL,
          WATERMARK FOR ts AS SOURCE_WATERMARK())
        WITH (%s, 'queue' = 'q', 'scan.start' = 'earliest', 'scan.stop' = 'latest', 'scan.subscriber' = 'sql', 'scan.topics' = 'refund;unused',
          'scan.topic-prefixes' = 'order.;unused.', 'scan.match' = 'region:eu', 'scan.watermark-delay' = '1 s',
          'scan.discovery-interval' = '1 s', 'scan.fail-on-data-loss' = 'true')""".formatted(common));
    tables.executeSql("""
        CREATE TABLE sink (line STRING, topic STRING METADATA, `key` BYTES METADATA, headers MAP<STRING, BYTES> METADATA)
        WITH (%s, 'queue' = 'out', 'sink.topic' = 'rows')""".formatted(common));
    tables.createStatementSet().addInsertSql("INSERT INTO sink SELECT line, CAST(NULL AS STRING), `key`, headers FROM source").attachAsDataStream();
    for (String credentials : List.of("'tls-ca' = 'ca.pem', 'tls-cert' = 'job.pem', 'tls-key' = 'job.key', 'token' = 'token'",
        "'tls' = 'true', 'token-file' = 'token'")) {
      assert tables.explainSql("SELECT line FROM source /*+ OPTIONS(" + credentials + ") */").contains("TableSourceScan");
    }
  }

  private static List<String> texts(Queue queue, String topic) throws IOException {
    List<String> texts = new ArrayList<>();
    try (QueueScanner scanner = queue.getQueueScanner(new Scan().addTopic(topic))) {
      for (Message message = scanner.next(); message != null; message = scanner.next()) {
        texts.add(message.getText());
      }
    }
    return texts;
  }
}
