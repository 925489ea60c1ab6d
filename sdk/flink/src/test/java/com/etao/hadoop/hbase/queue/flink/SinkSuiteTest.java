package com.etao.hadoop.hbase.queue.flink;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;

import com.etao.hadoop.hbase.queue.Message;
import com.etao.hadoop.hbase.queue.Queue;
import java.net.URL;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.connector.sink2.Sink;
import org.apache.flink.connector.testframe.external.ExternalSystemDataReader;
import org.apache.flink.connector.testframe.external.sink.DataStreamSinkV2ExternalContext;
import org.apache.flink.connector.testframe.external.sink.TestingSinkSettings;
import org.apache.flink.connector.testframe.testsuites.SinkTestSuiteBase;
import org.apache.flink.core.execution.CheckpointingMode;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** Runs Flink's own tests for sinks. */
class SinkSuiteTest extends JobFixture implements DataStreamSinkV2ExternalContext<String> {
  private static final CheckpointingMode MODE = CheckpointingMode.AT_LEAST_ONCE;

  private final SinkTestSuiteBase<String> suite = new SinkTestSuiteBase<>() { };
  private Queue out;

  @BeforeEach
  void createQueue() throws Exception {
    out = broker.createQueue("out", 3);
  }

  @Test
  void basic() throws Exception {
    suite.testBasicSink(Cluster.shared(), this, MODE);
  }

  @Test
  void savepoint() throws Exception {
    suite.testStartFromSavepoint(Cluster.shared(), this, MODE);
  }

  @Test
  void scaleUp() throws Exception {
    suite.testScaleUp(Cluster.shared(), this, MODE);
  }

  @Test
  void scaleDown() throws Exception {
    suite.testScaleDown(Cluster.shared(), this, MODE);
  }

  @Test
  void metrics() throws Exception {
    suite.testMetrics(Cluster.shared(), this, MODE);
  }

  @Override
  public Sink<String> createSink(TestingSinkSettings settings) {
    return sink();
  }

  @Override
  public ExternalSystemDataReader<String> createSinkDataReader(TestingSinkSettings settings) {
    Set<String> seen = new HashSet<>();
    return new ExternalSystemDataReader<>() {
      @Override
      public List<String> poll(Duration timeout) {
        return assertDoesNotThrow(() -> stored(out)).stream().filter(message -> seen.add(message.getPartition() + " " + message.getId()))
            .map(Message::getText).toList();
      }

      @Override
      public void close() {}
    };
  }

  @Override
  public List<String> generateTestData(TestingSinkSettings settings, long seed) {
    return IntStream.range(0, 100).mapToObj(index -> seed + " " + index).collect(Collectors.toList());
  }

  @Override
  public TypeInformation<String> getProducedType() {
    return Types.STRING;
  }

  @Override
  public List<URL> getConnectorJarPaths() {
    return List.of();
  }

  @Override
  public void close() {}
}
