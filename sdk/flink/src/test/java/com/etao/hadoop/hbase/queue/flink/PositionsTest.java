package com.etao.hadoop.hbase.queue.flink;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;

import com.etao.hadoop.hbase.queue.Fetcher;
import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.Message;
import com.etao.hadoop.hbase.queue.Queue;
import com.etao.hadoop.hbase.queue.Scan;
import java.time.Instant;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.core.execution.JobClient;
import org.apache.flink.core.io.SimpleVersionedSerializer;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.junit.jupiter.api.Test;

/** Where the source starts and stops, what it selects, and what it commits. */
class PositionsTest extends JobFixture {
  @Test
  void aRangeIsReadFromATimeUpToAnId() throws Exception {
    Queue in = broker.createQueue("in", 1);
    put(in, 0, "early");
    long startMs = stored(in).get(0).getId().getTimestamp() + 1;
    await(() -> System.currentTimeMillis() > startMs);
    put(in, 0, "a", "b", "late");
    assertEquals(List.of("a", "b"), readAll(source().start(Instant.ofEpochMilli(startMs).toString()).stop(stored(in).get(3).getId().toString())));
  }

  @Test
  void latestIsResolvedOnceAndAddedPartitionsAreReadFromTheirStart() throws Exception {
    Queue in = broker.createQueue("in", 2);
    Queue out = broker.createQueue("out", 1);
    put(in, 0, "old");
    String savepoint = suspend(copy(source().start("latest"), 1, null));
    broker.run("alter", "in", "--yes", "--partitions", "3");
    put(in, 0, "a");
    put(in, 1, "b");
    put(in, 2, "c");
    copy(source().start("latest"), 4, savepoint);
    awaitTexts(out, "a", "b", "c");
    broker.run("alter", "in", "--yes", "--partitions", "4");
    put(in, 3, "d");
    awaitTexts(out, "a", "b", "c", "d");
  }

  @Test
  void theSubscriberFollowsCompletedCheckpoints() throws Exception {
    Queue in = broker.createQueue("in", 2);
    Queue out = broker.createQueue("out", 1);
    put(in, 0, "a", "b");
    put(in, 1, "c");
    HQueueSource.Builder source = source().subscriber("job").start("subscriber");
    JobClient job = copy(source, 2, null);
    awaitTexts(out, "a", "b", "c");
    assertEquals(3, in.getLag("job").getMessages(), "there has been no checkpoint");
    suspend(job);
    await(() -> in.getLag("job").getMessages() == 0);

    put(in, 0, "d");
    assertEquals(List.of("d"), read(environment(2, null).enableCheckpointing(300), source.stop("latest")).executeAndCollect(10));
    await(() -> in.getLag("job").getMessages() == 0);
  }

  @Test
  void filtersSelectMessagesAndDefineTheLag() throws Exception {
    Queue in = broker.createQueue("in", 1);
    for (String topic : List.of("order.paid", "refund", "other")) {
      in.put(Stream.of("eu", "us").map(region -> new Message(topic, topic + " " + region).withHeader("region", region)).toList());
    }
    assertEquals(List.of("order.paid eu", "refund eu"), readAll(source().topics("refund").topicPrefixes("order.").match("region", "eu").stop("latest")));
    assertEquals(List.of("refund eu", "refund us"), readAll(source().topics("refund").subscriber("job").stop("latest")));
    assertEquals(2, in.getLag("job").getMessages());
  }

  @Test
  void badSettingsAreExplained() throws Exception {
    assertFails("requires the name of a subscriber", () -> source().start("subscriber").build(new SimpleStringSchema()));
    assertFails("yesteryear", () -> source().start("yesteryear"));
    assertFails("cannot start reading queue in", () -> readAll(source()));
  }

  @Test
  void aSettingThatOnlyTheBrokerRejectsCausesNoRestarts() throws Exception {
    broker.createQueue("in", 1);
    broker.createQueue("out", 1);
    String[] prefixes = IntStream.range(0, 101).mapToObj(Integer::toString).toArray(String[]::new);
    for (Map.Entry<String, HQueueSource.Builder> mistake : Map.of("is in the future", source().start("2200-01-01T00:00:00Z"),
        "101 topic prefixes", source().topicPrefixes(prefixes)).entrySet()) {
      // With checkpoints, Flink restarts for ever by default.
      StreamExecutionEnvironment environment = Cluster.shared().environment(1, null).enableCheckpointing(1000);
      read(environment, mistake.getValue()).sinkTo(sink());
      assertFails(mistake.getKey(), () -> submit(environment).getJobExecutionResult().get());
    }
  }

  @Test
  void theBuilderAcceptsThePositionsThatTheBrokerAccepts() throws Exception {
    Fetcher fetcher = broker.createQueue("in", 1).createFetcher(new Scan());
    String positions = "earliest|Latest| NOW |earlist|newest||-10m|10m|-10|-m|--5s|-0|-1h30m|-1h 30m|-1.5d|-2 weeks|-1h, 5 mins|-PT5M|-50ms|-10x|-1y"
        + "|-10 minuts|-01:30:00|10 minutes ago|1700000000000|1700000000|1700000000123456|202601242306|20260124|0|5:0|1700000000000:12|14:05|1:2:3"
        + "|2020-03-29T02:30:00Z|2020-03-29t02:30z|2020-03-29T02:30:00.123-02:30|2020-03-29 02:30:00 UTC|2020-03-29 02:30:00 -0200|20200329T023000Z"
        + "|2020-03-29T02:30:00+01:00[Europe/Paris]|2020-03-29T02:30:00|2020-03-29 02:30:00|2020-03-29|2020-02-30T00:00:00Z|2020-03-29T25:00:00Z";
    for (String position : positions.split("\\|")) {
      assertEquals(succeeds(() -> fetcher.locate(position)), succeeds(() -> source().stop(position)), position);
    }
  }

  private static boolean succeeds(Callable<?> action) throws Exception {
    try {
      action.call();
      return true;
    } catch (HQueueException | IllegalArgumentException rejected) {
      return false;
    }
  }

  @Test
  void aRunningJobIsTheConsumerOfItsSubscriberWithoutCheckpoints() throws Exception {
    Queue in = broker.createQueue("in", 3);
    Queue out = broker.createQueue("out", 1);
    put(in, 0, "a");
    JobClient job = copy(source().subscriber("job"), 2, null);
    awaitTexts(out, "a");
    // A broker that has restarted knows of no consumer, like one that has heard nothing for a minute.
    broker.kill();
    broker.start();
    await(() -> broker.run("status", "in", "--format", "json").contains("\"state\":\"active\""));
    broker.run("status", "--check");
    assertEquals(1, in.getLag("job").getMessages());

    job.cancel().get();
    await(() -> job.getJobStatus().get().isTerminalState());
    broker.kill();
    broker.start();
    assertFails("status --check failed", () -> broker.run("status", "--check"));
  }

  @Test
  void storedStateStaysReadable() throws Exception {
    byte[] stored = HexFormat.of().parseHex("00000004" + "00000001" + "001d" + "01" + "0000000000000009" + "0003" + "00000000000000640002"
        + "0000000000000007" + "00000000000000c80001");
    SimpleVersionedSerializer<EnumeratorState> serializer = source().build(new SimpleStringSchema()).getEnumeratorCheckpointSerializer();
    EnumeratorState state = serializer.deserialize(1, stored);
    assertEquals("4 [partition 3 at 100:2 until 200:1]", state.partitions + " " + state.unassigned);
    assertArrayEquals(stored, serializer.serialize(state));
    assertFails("a newer HQueue connector", () -> serializer.deserialize(2, stored));
  }
}
