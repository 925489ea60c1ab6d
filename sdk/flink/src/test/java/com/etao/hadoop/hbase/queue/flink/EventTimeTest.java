package com.etao.hadoop.hbase.queue.flink;

import com.etao.hadoop.hbase.queue.Queue;
import java.io.IOException;
import java.time.Duration;
import org.apache.flink.core.execution.JobClient;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.KeyedProcessFunction;
import org.apache.flink.util.Collector;
import org.junit.jupiter.api.Test;

/** Timestamps and watermarks from message ids. */
class EventTimeTest extends JobFixture {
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
}
