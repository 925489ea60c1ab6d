package com.etao.hadoop.hbase.queue.flink;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;

import com.etao.hadoop.hbase.queue.Message;
import com.etao.hadoop.hbase.queue.Queue;
import java.time.Instant;
import java.util.HexFormat;
import java.util.List;
import java.util.stream.Stream;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.core.execution.JobClient;
import org.apache.flink.core.io.SimpleVersionedSerializer;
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
    assertFails("cannot start reading queue in", () -> readAll(source()));
    broker.createQueue("in", 1);
    assertFails("yesteryear", () -> readAll(source().start("yesteryear")));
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
