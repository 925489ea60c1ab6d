package com.etao.hadoop.hbase.queue.flink;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;

import com.etao.hadoop.hbase.queue.Queue;
import java.net.URL;
import java.util.List;
import java.util.stream.IntStream;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.connector.source.Boundedness;
import org.apache.flink.api.connector.source.Source;
import org.apache.flink.connector.testframe.external.ExternalSystemSplitDataWriter;
import org.apache.flink.connector.testframe.external.source.DataStreamSourceExternalContext;
import org.apache.flink.connector.testframe.external.source.TestingSourceSettings;
import org.apache.flink.connector.testframe.testsuites.SourceTestSuiteBase;
import org.apache.flink.core.execution.CheckpointingMode;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** Runs Flink's own tests for sources. Calling them directly lets them run side by side. */
class SourceSuiteTest extends JobFixture implements DataStreamSourceExternalContext<String> {
  private static final CheckpointingMode MODE = CheckpointingMode.EXACTLY_ONCE;

  private final SourceTestSuiteBase<String> suite = new SourceTestSuiteBase<>() { };
  private Queue in;
  private int partitions;

  @BeforeEach
  void createQueue() throws Exception {
    in = broker.createQueue("in", 1);
  }

  @Test
  void singleSplit() throws Exception {
    suite.testSourceSingleSplit(Cluster.shared(), this, MODE);
  }

  @Test
  void multipleSplits() throws Exception {
    suite.testMultipleSplits(Cluster.shared(), this, MODE);
  }

  @Test
  void savepoint() throws Exception {
    suite.testSavepoint(Cluster.shared(), this, MODE);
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
    suite.testSourceMetrics(Cluster.shared(), this, MODE);
  }

  @Test
  void idleReader() throws Exception {
    suite.testIdleReader(Cluster.shared(), this, MODE);
  }

  @Test
  void taskManagerFailure() throws Exception {
    try (Cluster cluster = new Cluster(2)) {
      suite.testTaskManagerFailure(cluster, this, cluster, MODE);
    }
  }

  @Override
  public Source<String, ?, ?> createSource(TestingSourceSettings settings) {
    return (settings.getBoundedness() == Boundedness.BOUNDED ? source().stop("latest") : source()).build(new SimpleStringSchema());
  }

  @Override
  public ExternalSystemSplitDataWriter<String> createSourceSplitDataWriter(TestingSourceSettings settings) {
    int partition = partitions++;
    if (partition > 0) {
      assertDoesNotThrow(() -> broker.run("alter", "in", "--yes", "--partitions", Integer.toString(partitions)));
    }
    return new ExternalSystemSplitDataWriter<>() {
      @Override
      public void writeRecords(List<String> records) {
        assertDoesNotThrow(() -> put(in, partition, records.toArray(String[]::new)));
      }

      @Override
      public void close() {}
    };
  }

  @Override
  public List<String> generateTestData(TestingSourceSettings settings, int split, long seed) {
    return IntStream.range(0, 100).mapToObj(index -> split + " " + seed + " " + index).toList();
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
