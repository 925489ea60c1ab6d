package com.etao.hadoop.hbase.queue.flink;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.etao.hadoop.hbase.queue.Message;
import com.etao.hadoop.hbase.queue.Queue;
import com.etao.hadoop.hbase.queue.QueueScanner;
import com.etao.hadoop.hbase.queue.Scan;
import com.etao.hadoop.hbase.queue.testing.TestBroker;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import org.apache.flink.api.common.JobStatus;
import org.apache.flink.api.common.RuntimeExecutionMode;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.core.execution.JobClient;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.runtime.testutils.CommonTestUtils;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.util.ExceptionUtils;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.extension.RegisterExtension;

/** Gives each test a broker of its own, and cancels its jobs. Most jobs copy the queue {@code in} to the queue {@code out}. */
abstract class JobFixture {
  /** Tags the source test and the sink test that also run on the other lines of Flink. */
  static final String EVERY_VERSION = "every-version";

  @RegisterExtension
  final TestBroker broker = new TestBroker();
  final List<JobClient> jobs = new ArrayList<>();

  @AfterEach
  void cancelJobs() {
    jobs.forEach(JobClient::cancel);
  }

  static StreamExecutionEnvironment environment(int parallelism, String savepoint) throws Exception {
    StreamExecutionEnvironment environment = Cluster.shared().environment(parallelism, savepoint);
    environment.configure(Configuration.fromMap(Map.of("restart-strategy.type", "none")));
    return environment;
  }

  HQueueEndpoint endpoint(String queue) {
    return HQueueEndpoint.of(broker.getAddress(), queue);
  }

  HQueueSource.Builder source() {
    return HQueueSource.builder(endpoint("in")).discoveryInterval(Duration.ofMillis(500));
  }

  HQueueSink<String> sink() {
    return HQueueSink.of(endpoint("out"), MessageSerializer.ofValue("t", new SimpleStringSchema()));
  }

  static DataStream<String> read(StreamExecutionEnvironment environment, HQueueSource.Builder source) {
    return environment.fromSource(source.build(new SimpleStringSchema()), WatermarkStrategy.noWatermarks(), "in").uid("in");
  }

  /** Runs a bounded source in batch mode. */
  static List<String> readAll(HQueueSource.Builder source) throws Exception {
    return sorted(read(environment(2, null).setRuntimeMode(RuntimeExecutionMode.AUTOMATIC), source).executeAndCollect(100));
  }

  JobClient submit(StreamExecutionEnvironment environment) throws Exception {
    JobClient job = environment.executeAsync();
    jobs.add(job);
    return job;
  }

  JobClient copy(HQueueSource.Builder source, int parallelism, String savepoint) throws Exception {
    StreamExecutionEnvironment environment = environment(parallelism, savepoint);
    read(environment, source).sinkTo(sink());
    return submit(environment);
  }

  static void awaitRunning(JobClient job) throws Exception {
    CommonTestUtils.waitForAllTaskRunning(Cluster.shared().flink, job.getJobID(), false);
  }

  /** Stops a job, and returns its savepoint. */
  static String suspend(JobClient job) throws Exception {
    awaitRunning(job);
    return job.stopWithSavepoint(false, Cluster.shared().getCheckpointUri(), SavepointFormatType.CANONICAL).get();
  }

  static void put(Queue queue, int partition, String... values) throws IOException {
    queue.put((short) partition, Arrays.stream(values).map(value -> new Message("t", value)).toList());
  }

  static List<Message> stored(Queue queue) throws IOException {
    List<Message> messages = new ArrayList<>();
    try (QueueScanner scanner = queue.getQueueScanner(new Scan())) {
      for (Message message = scanner.next(); message != null; message = scanner.next()) {
        messages.add(message);
      }
    }
    return messages;
  }

  static List<String> texts(Queue queue) throws IOException {
    return stored(queue).stream().map(Message::getText).toList();
  }

  static List<String> sorted(List<String> values) {
    return values.stream().sorted().toList();
  }

  /** Ends early if the latest job fails, and otherwise at the test's timeout. */
  void await(Callable<Boolean> condition) throws Exception {
    while (!condition.call()) {
      if (!jobs.isEmpty()) {
        JobClient job = jobs.get(jobs.size() - 1);
        if (job.getJobStatus().get() == JobStatus.FAILED) {
          job.getJobExecutionResult().get();
        }
      }
      Thread.sleep(200);
    }
  }

  void awaitTexts(Queue queue, String... expected) throws Exception {
    await(() -> stored(queue).size() >= expected.length);
    assertEquals(sorted(List.of(expected)), sorted(texts(queue)));
  }

  static void assertFails(String words, JobClient job) {
    assertFails(words, () -> job.getJobExecutionResult().get());
  }

  static void assertFails(String words, Callable<?> action) {
    String trace = ExceptionUtils.stringifyException(assertThrows(Exception.class, action::call));
    assertTrue(trace.contains(words), trace);
  }
}
