package com.etao.hadoop.hbase.queue.flink;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;

import com.etao.hadoop.hbase.queue.Message;
import com.etao.hadoop.hbase.queue.MessageID;
import com.etao.hadoop.hbase.queue.Queue;
import com.etao.hadoop.hbase.queue.testing.TestBroker;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Stream;
import org.apache.flink.table.api.TableResult;
import org.apache.flink.table.api.bridge.java.StreamTableEnvironment;
import org.apache.flink.types.Row;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** The SQL connector. ManualTest covers its windows. */
class TableTest extends JobFixture {
  private StreamTableEnvironment tables;

  /** The planner works only on the thread that created it, and {@code @BeforeEach} has another thread than the test. */
  private void declare(TestBroker at, String columns, String options) throws Exception {
    tables = StreamTableEnvironment.create(environment(1, null));
    tables.executeSql("CREATE TABLE t (" + columns + ") WITH ('connector' = 'hqueue', 'queue' = 'q', 'scan.stop' = 'latest', 'connect' = '"
        + at.getAddress() + "', " + options + ")");
  }

  private List<String> select(String query) {
    List<String> rows = new ArrayList<>();
    tables.executeSql(query).collect().forEachRemaining(row -> rows.add(row.toString()));
    return rows;
  }

  @Test
  void metadataIsWrittenAndRead() throws Exception {
    Queue queue = broker.createQueue("q", 1);
    declare(broker, "`key` STRING METADATA, amount INT, topic STRING METADATA, headers MAP<STRING, BYTES> METADATA, id STRING METADATA VIRTUAL,"
        + "`partition` INT METADATA VIRTUAL, ts TIMESTAMP_LTZ(3) METADATA FROM 'timestamp' VIRTUAL, WATERMARK FOR ts AS ts",
        "'format' = 'json', 'sink.topic' = 'other', 'scan.topics' = 'paid;sent', 'scan.match' = 'region:eu'");
    tables.executeSql("INSERT INTO t SELECT NULLIF(k, ''), n, NULLIF(topic, ''), MAP['region', CAST(region AS BYTES)]"
        + " FROM (VALUES ('ada', 1, 'paid', 'eu'), ('', 2, '', 'eu'), ('bob', 3, 'paid', 'us')) AS v(k, n, topic, region)").await();
    List<Message> messages = stored(queue);
    assertEquals(List.of("{\"amount\":1}", "{\"amount\":2}", "{\"amount\":3}"), texts(queue));
    assertEquals("other", new String(messages.get(1).getTopic(), UTF_8));
    assertNull(messages.get(1).getKey());
    MessageID id = messages.get(0).getId();
    assertEquals(List.of(Row.of(id, 0, Instant.ofEpochMilli(id.getTimestamp()), "paid", "ada", "eu", 1).toString()),
        select("SELECT id, `partition`, ts, topic, `key`, CAST(headers['region'] AS STRING), amount FROM t"));
  }

  @Test
  void aChangelogKeepsItsRetractions() throws Exception {
    broker.createQueue("q", 2);
    declare(broker, "`key` STRING METADATA, n BIGINT", "'format' = 'debezium-json'");
    tables.executeSql("INSERT INTO t SELECT k, COUNT(*) FROM (VALUES ('a'), ('a')) AS v(k) GROUP BY k").await();
    assertEquals(List.of("+I[a, 1]", "-D[a, 1]", "+I[a, 2]"), select("SELECT * FROM t"));
  }

  @Test
  void mistakesAreExplained() throws Exception {
    Queue queue = broker.createQueue("q", 1);
    put(queue, 0, "not JSON");
    declare(broker, "n INT", "'format' = 'json'");
    assertFails("cannot deserialize message " + stored(queue).get(0).getId(), () -> select("SELECT * FROM t"));
    assertFails("Unsupported options", () -> select("SELECT * FROM t /*+ OPTIONS('scan.strat' = 'latest') */"));
    assertFails("must be set together", () -> select("SELECT * FROM t /*+ OPTIONS('tls-key' = 'key.pem') */"));
    declare(broker, "n INT PRIMARY KEY NOT ENFORCED", "'format' = 'json'");
    assertFails("does not enforce a PRIMARY KEY", () -> select("SELECT * FROM t"));
    declare(broker, "n INT", "'format' = 'debezium-json'");
    assertFails("requires the metadata column", () -> select("INSERT INTO t VALUES (1)"));
  }

  @Test
  void invalidOptionsAreRejectedWhenTheJobIsPlanned() throws Exception {
    declare(broker, "line STRING", "'format' = 'raw'");
    // Each row has an option, its value and a part of the error.
    for (String row : List.of("scan.start|earlist|'scan.start': invalid position", "scan.stop|subscriber|'scan.stop'",
        "scan.start|subscriber|the name of a subscriber", "scan.subscriber|my job|'scan.subscriber'", "scan.topics|a,,b|'scan.topics'",
        "scan.topic-prefixes|" + "x".repeat(256) + "|'scan.topic-prefixes'", "scan.match|region=eu|'scan.match'",
        "scan.discovery-interval|0 s|'scan.discovery-interval'", "scan.parallelism|0|'scan.parallelism'", "sink.parallelism|0|'sink.parallelism'",
        "sink.topic||'sink.topic'", "connect|localhost|is not a broker's HOST:PORT", "queue|a/b|the queue name", "tls-ca||'tls-ca'",
        "token-file|token|never sent in plaintext")) {
      String[] parts = row.split("\\|");
      String table = "t /*+ OPTIONS('%s' = '%s') */".formatted(parts[0], parts[1]);
      if (!row.startsWith("sink.")) {
        assertFails(parts[2], () -> tables.explainSql("SELECT * FROM " + table));
      }
      if (!row.startsWith("scan.")) {
        assertFails(parts[2], () -> tables.explainSql("INSERT INTO " + table + " VALUES ('v')"));
      }
    }
    // The files have to exist only where the job runs.
    tables.explainSql("INSERT INTO t /*+ OPTIONS('tls-ca' = 'absent.pem', 'token-file' = 'absent') */ VALUES ('v')");
  }

  @Test
  void topicsAreSeparatedByCommasOrSemicolonsOutsideQuotes() throws Exception {
    broker.createQueue("q", 1).put(Stream.of("a", "b", "a,b", "c", "d.1", "e.1", "other").map(topic -> new Message(topic, topic)).toList());
    declare(broker, "line STRING", "'format' = 'raw', 'scan.topic-prefixes' = 'd.,e.'");
    assertEquals("[+I[a], +I[b], +I[c], +I[d.1], +I[e.1]]", select("SELECT * FROM t /*+ OPTIONS('scan.topics' = 'a, b;c') */").toString());
    assertEquals("[+I[a,b], +I[c], +I[d.1]]",
        select("SELECT * FROM t /*+ OPTIONS('scan.topics' = 'c,\"a,b\"', 'scan.topic-prefixes' = '[d., x]') */").toString());
  }

  @Test
  @Tag(EVERY_VERSION)
  void theSourceAndTheSinkHaveTheirOwnParallelism() throws Exception {
    Queue queue = broker.createQueue("q", 2);
    Queue out = broker.createQueue("out", 1);
    put(queue, 0, "a");
    put(queue, 1, "b");
    declare(broker, "line STRING", "'format' = 'raw', 'scan.parallelism' = '2', 'sink.parallelism' = '3'");
    TableResult result = tables.executeSql("INSERT INTO t /*+ OPTIONS('queue' = 'out') */ SELECT UPPER(line) FROM t");
    result.await();
    List<Integer> parallelisms = new ArrayList<>();
    Cluster.shared().flink.getExecutionGraph(result.getJobClient().orElseThrow().getJobID()).get().getVerticesTopologically()
        .forEach(vertex -> parallelisms.add(vertex.getParallelism()));
    assertEquals(List.of(2, 1, 3), parallelisms);
    assertEquals(List.of("A", "B"), sorted(texts(out)));
  }

  @Test
  void certificatesAndTokensWorkWithTheLeastGrants(@TempDir Path directory) throws Exception {
    String security = directory.toString();
    String ca = directory.resolve("ca.pem").toString();
    Path admin = Files.writeString(directory.resolve("admin.token"), broker.run("auth", "init", security, "--host", "127.0.0.1"));
    Path reader = Files.writeString(directory.resolve("reader.token"), broker.run("auth", "add", security, "reader", "--grant", "consume:q"));
    String writer = broker.run("auth", "add", security, "writer", "--grant", "produce:q").trim();
    String[] identity = broker.run("auth", "cert", security, "writer", "--kind", "client").split("\n");
    try (TestBroker secure = new TestBroker("--security", security)) {
      secure.start();
      secure.run("create", "q", "--partitions", "1", "--ttl", "1h", "--tls-ca", ca, "--token-file", admin.toString());
      declare(secure, "line STRING", "'format' = 'raw', 'scan.subscriber' = 'job', 'tls-ca' = '" + ca + "'");
      tables.executeSql("INSERT INTO t /*+ OPTIONS('tls-cert' = '%s', 'tls-key' = '%s') */ VALUES ('secret')".formatted(identity[0], identity[1])).await();
      assertEquals(List.of("+I[secret]"), select("SELECT * FROM t /*+ OPTIONS('token-file' = '%s') */".formatted(reader)));
      assertFails("the grant consume:q", () -> select("SELECT * FROM t /*+ OPTIONS('token' = '%s') */".formatted(writer)));
    }
  }
}
