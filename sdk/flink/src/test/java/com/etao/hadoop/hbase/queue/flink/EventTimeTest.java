package com.etao.hadoop.hbase.queue.flink;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.etao.hadoop.hbase.queue.Queue;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.core.execution.JobClient;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.KeyedProcessFunction;
import org.apache.flink.util.Collector;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** Timestamps and watermarks. */
class EventTimeTest extends JobFixture {
  private static final String TICK = "tick";
  /** Longer than a put takes on a busy machine. */
  private static final Duration DELAY = Duration.ofSeconds(3);

  /** Emits each record when the watermark passes it, or at once if it is late. */
  private static final class AtWatermark extends KeyedProcessFunction<String, String, String> {
    private static final long serialVersionUID = 1;

    @Override
    public void processElement(String record, Context context, Collector<String> out) {
      if (context.timestamp() <= context.timerService().currentWatermark()) {
        out.collect(record + " is late");
      } else {
        context.timerService().registerEventTimeTimer(context.timestamp());
      }
    }

    @Override
    public void onTimer(long timestamp, OnTimerContext context, Collector<String> out) {
      out.collect(context.getCurrentKey() + " at " + timestamp);
    }
  }

  private JobClient start(int parallelism, String savepoint) throws Exception {
    StreamExecutionEnvironment environment = environment(parallelism, savepoint);
    read(environment, source().idWatermarks(Duration.ofMillis(1))).keyBy(record -> record).process(new AtWatermark()).uid("timers").sinkTo(sink());
    return submit(environment);
  }

  private static String[] expected(Queue in) throws IOException {
    return stored(in).stream().map(message -> message.getText() + " at " + message.getId().getTimestamp()).toArray(String[]::new);
  }

  @Test
  void timeAdvancesPastEmptyPartitionsAndIdleReadersButNotPastAnAddedPartition() throws Exception {
    Queue in = broker.createQueue("in", 3);
    Queue out = broker.createQueue("out", 1);
    put(in, 1, "a");
    put(in, 0, "b");
    JobClient job = start(4, null);
    awaitTexts(out, expected(in));
    String savepoint = suspend(job);
    broker.run("alter", "in", "--yes", "--partitions", "4");
    put(in, 3, "c");
    put(in, 0, "d");
    start(1, savepoint);
    awaitTexts(out, expected(in));
  }

  /** Takes three seconds for a record that starts with "slow". Event time must wait for it however long that is. */
  private static String process(String record) throws InterruptedException {
    Thread.sleep(record.startsWith("slow") ? 3000 : 0);
    return record;
  }

  /** Starts two readers, and waits until the watermark has passed a first message. */
  private void startTwoReaders(Queue in, Queue out, HQueueSource.Builder source, WatermarkStrategy<String> strategy) throws Exception {
    put(in, 0, "first");
    StreamExecutionEnvironment environment = environment(2, null);
    environment.fromSource(source.build(new SimpleStringSchema()), strategy, "in").filter(record -> !record.equals(TICK)).map(EventTimeTest::process)
        .keyBy(record -> record).process(new AtWatermark()).sinkTo(sink());
    submit(environment);
    awaitWhileTicking(in, out, in.getPartitionCount(), 1);
  }

  /** Keeps the first partitions busy, so that their watermarks follow the clock closely, until there are enough results. */
  private void awaitWhileTicking(Queue in, Queue out, int busyPartitions, int results) throws Exception {
    await(() -> {
      for (int partition = 0; partition < busyPartitions; partition++) {
        put(in, partition, TICK);
      }
      return stored(out).size() >= results;
    });
    assertEquals(List.of(), texts(out).stream().filter(text -> text.endsWith("late")).toList());
  }

  private void checkPartitionAddedForIdleReader(HQueueSource.Builder source, WatermarkStrategy<String> strategy, String first) throws Exception {
    Queue in = broker.createQueue("in", 1);
    Queue out = broker.createQueue("out", 1);
    startTwoReaders(in, out, source, strategy);
    broker.run("alter", "in", "--yes", "--partitions", "2");
    put(in, 1, first, "slow 2", "last");
    awaitWhileTicking(in, out, 2, 4);
  }

  @Test
  void idWatermarksWaitForAPartitionThatIsAddedForAnIdleReader() throws Exception {
    checkPartitionAddedForIdleReader(source().idWatermarks(DELAY), WatermarkStrategy.noWatermarks(), "slow 1");
  }

  @Test
  @Tag(EVERY_VERSION)
  void aStrategyOfTheJobWaitsForAPartitionThatIsAddedForAnIdleReader() throws Exception {
    checkPartitionAddedForIdleReader(source(), WatermarkStrategy.forMonotonousTimestamps(), "slow 1");
  }

  @Test
  void aSlowRecordDoesNotHoldBackTheFirstWatermarkOfAReaderThatWasIdle() throws Exception {
    checkPartitionAddedForIdleReader(source(), WatermarkStrategy.forMonotonousTimestamps(), "quick");
  }

  /** Alignment pauses the reader that is ahead, so the others must not wait for it to read. */
  @Test
  void emptyAddedPartitionsDoNotStopAlignedWatermarks() throws Exception {
    Queue in = broker.createQueue("in", 1);
    Queue out = broker.createQueue("out", 1);
    startTwoReaders(in, out, source().idWatermarks(DELAY),
        WatermarkStrategy.<String>noWatermarks().withWatermarkAlignment("all", Duration.ofMillis(100), Duration.ofMillis(100)));
    broker.run("alter", "in", "--yes", "--partitions", "4");
    put(in, 0, "after");
    awaitWhileTicking(in, out, 1, 2);
    put(in, 3, "slow", "last");
    awaitWhileTicking(in, out, 1, 4);
  }

  @Test
  void timeWaitsForAPartitionThatARecreatedQueueGetsBack() throws Exception {
    Queue in = broker.createQueue("in", 2);
    Queue out = broker.createQueue("out", 1);
    startTwoReaders(in, out, source().idWatermarks(DELAY).failOnDataLoss(false), WatermarkStrategy.noWatermarks());
    broker.run("disable", "in");
    broker.run("drop", "in", "--yes");
    Queue again = broker.createQueue("in", 1);
    put(again, 0, "recreated");
    awaitWhileTicking(again, out, 0, 2);
    broker.run("alter", "in", "--yes", "--partitions", "2");
    put(again, 1, "slow 1", "slow 2", "last");
    awaitWhileTicking(again, out, 1, 5);
  }
}
