package com.etao.hadoop.hbase.queue.flink;

import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.testframe.environment.ClusterControllable;
import org.apache.flink.connector.testframe.environment.TestEnvironment;
import org.apache.flink.connector.testframe.environment.TestEnvironmentSettings;
import org.apache.flink.core.execution.JobClient;
import org.apache.flink.runtime.minicluster.MiniCluster;
import org.apache.flink.runtime.minicluster.MiniClusterConfiguration;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.util.TestStreamEnvironment;
import org.apache.flink.util.FileUtils;

/** A real Flink cluster in this JVM. */
final class Cluster implements TestEnvironment, ClusterControllable, AutoCloseable {
  private static Cluster shared;

  final MiniCluster flink;
  private final Path directory = Files.createTempDirectory("hqueue-flink-");

  Cluster(int slots) throws Exception {
    Configuration settings = Configuration.fromMap(Map.of("rest.bind-address", "127.0.0.1", "rest.address", "127.0.0.1", "rest.bind-port", "0",
        "metrics.fetcher.update-interval", "1 s", "taskmanager.memory.network.min", "128m", "taskmanager.memory.network.max", "128m",
        "taskmanager.memory.managed.size", 8 * slots + "m", "heartbeat.timeout", "5 min", "pekko.ask.timeout", "2 min", "io.tmp.dirs", directory.toString()));
    flink = new MiniCluster(new MiniClusterConfiguration.Builder().setConfiguration(settings).setCommonBindAddress("127.0.0.1")
        .setNumSlotsPerTaskManager(slots).build());
    startUp();
  }

  /** The cluster of all tests that do not kill a TaskManager. */
  static synchronized Cluster shared() throws Exception {
    if (shared == null) {
      shared = new Cluster(80);
      Runtime.getRuntime().addShutdownHook(new Thread(() -> FileUtils.deleteDirectoryQuietly(shared.directory.toFile())));
    }
    return shared;
  }

  /** {@code savepoint} may be null. */
  StreamExecutionEnvironment environment(int parallelism, String savepoint) {
    Configuration settings = Configuration.fromMap(savepoint == null ? Map.of() : Map.of("execution.state-recovery.path", savepoint));
    // Flink's suites ask for a checkpoint every 50 ms, which would keep a small machine busy.
    settings.setString("execution.checkpointing.min-pause", "300 ms");
    return new TestStreamEnvironment(flink, settings, parallelism, List.of(), List.of());
  }

  @Override
  public StreamExecutionEnvironment createExecutionEnvironment(TestEnvironmentSettings settings) {
    return environment(1, settings.getSavepointRestorePath());
  }

  @Override
  public Endpoint getRestEndpoint() {
    URI address = flink.getRestAddress().join();
    return new Endpoint(address.getHost(), address.getPort());
  }

  @Override
  public String getCheckpointUri() {
    return directory.toUri().toString();
  }

  @Override
  public void triggerTaskManagerFailover(JobClient job, Runnable afterFailure) throws Exception {
    flink.terminateTaskManager(0).get();
    afterFailure.run();
    flink.startTaskManager();
  }

  @Override
  public void triggerJobManagerFailover(JobClient job, Runnable afterFailure) {
    throw new UnsupportedOperationException("this cluster has one JobManager");
  }

  @Override
  public void isolateNetwork(JobClient job, Runnable afterFailure) {
    throw new UnsupportedOperationException("this cluster has no network");
  }

  @Override
  public void startUp() throws Exception {
    flink.start();
  }

  @Override
  public void tearDown() throws Exception {
    flink.close();
    FileUtils.deleteDirectory(directory.toFile());
  }

  @Override
  public void close() throws Exception {
    tearDown();
  }
}
