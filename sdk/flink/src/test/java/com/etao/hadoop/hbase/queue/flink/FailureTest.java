package com.etao.hadoop.hbase.queue.flink;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.etao.hadoop.hbase.queue.Message;
import com.etao.hadoop.hbase.queue.Queue;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.IntStream;
import org.apache.flink.api.common.functions.MapFunction;
import org.apache.flink.api.common.state.CheckpointListener;
import org.apache.flink.core.execution.JobClient;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.util.CloseableIterator;
import org.junit.jupiter.api.Test;

/** What holds when a task, the broker or a put fails. */
class FailureTest extends JobFixture {
  private static final int KEYS = 6;
  private static final int PER_KEY = 500;
  private static final AtomicBoolean HAS_CRASHED = new AtomicBoolean();

  /** Is slow until a checkpoint has completed in the middle of a batch, and then fails once. */
  private static final class Crash implements MapFunction<String, String>, CheckpointListener {
    private static final long serialVersionUID = 1;
    private int records;
    private int checkpoints;

    @Override
    public String map(String record) throws InterruptedException {
      records++;
      if (!HAS_CRASHED.get()) {
        Thread.sleep(20);
      }
      if ((checkpoints > 1 || records == PER_KEY) && !HAS_CRASHED.getAndSet(true)) {
        throw new IllegalStateException("a planned failure");
      }
      return record;
    }

    @Override
    public void notifyCheckpointComplete(long checkpoint) {
      checkpoints += Math.min(records, 1);
    }
  }

  private static List<String> records(int key, int from, int to) {
    return IntStream.range(from, to).mapToObj(number -> key + " " + number).toList();
  }

  private static void putAllKeys(Queue in, int from, int to) throws IOException {
    for (int key = 0; key < KEYS; key++) {
      put(in, key % 3, records(key, from, to).toArray(String[]::new));
    }
  }

  @Test
  void aCrashOfATaskAndOfTheBrokerLosesNothingAndKeepsKeysInOrder() throws Exception {
    Queue in = broker.createQueue("in", 3);
    Queue out = broker.createQueue("out", 4);
    putAllKeys(in, 0, PER_KEY);
    StreamExecutionEnvironment environment = Cluster.shared().environment(2, null).enableCheckpointing(300);
    DataStream<String> stream = read(environment, source().stop("latest")).map(new Crash());
    stream.sinkTo(HQueueSink.of(endpoint("out"), record -> new Message("t", record).withKey(record.substring(0, 1))));
    CloseableIterator<String> collected = stream.collectAsync();
    JobClient job = submit(environment);
    await(() -> !stored(out).isEmpty());
    broker.kill();
    broker.start();

    List<String> seen = new ArrayList<>();
    collected.forEachRemaining(seen::add);
    job.getJobExecutionResult().get();
    assertTrue(HAS_CRASHED.get());
    List<String> written = texts(out);
    for (int key = 0; key < KEYS; key++) {
      String prefix = key + " ";
      assertEquals(records(key, 0, PER_KEY), seen.stream().filter(record -> record.startsWith(prefix)).toList(), "exactly once");
      assertEquals(records(key, 0, PER_KEY), written.stream().filter(record -> record.startsWith(prefix)).distinct().toList(), "at least once");
    }
  }

  @Test
  void aJobOutlivesItsBrokerWithoutARestart() throws Exception {
    Queue in = broker.createQueue("in", 1);
    Queue out = broker.createQueue("out", 1);
    put(in, 0, "a");
    copy(source(), 1, null);
    awaitTexts(out, "a");
    broker.kill();
    broker.start();
    put(in, 0, "b");
    awaitTexts(out, "a", "b");
  }

  @Test
  void aRejectedPutFailsAQuietJobAndIsNotOvertaken() throws Exception {
    put(broker.createQueue("in", 1), 0, "1", "5000000", "2");
    Queue out = broker.createQueue("out", 1);
    StreamExecutionEnvironment environment = environment(1, null);
    read(environment, source()).map(size -> "x".repeat(Integer.parseInt(size))).sinkTo(sink());
    assertFails("HQueueException", submit(environment));
    assertEquals(List.of("x"), texts(out));
  }
}
