package com.etao.hadoop.hbase.queue.flink;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.etao.hadoop.hbase.queue.Queue;
import com.etao.hadoop.hbase.queue.flink.table.HQueueTableFactory;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import javax.tools.ToolProvider;
import org.apache.flink.client.program.PackagedProgram;
import org.apache.flink.client.program.PackagedProgramUtils;
import org.apache.flink.configuration.ConfigOption;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.runtime.jobgraph.JobGraph;
import org.apache.flink.table.api.bridge.java.StreamTableEnvironment;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Runs the examples of sdk/flink/README.md. */
class ManualTest extends JobFixture {
  private static final Path ROOT = Path.of("../..");

  @TempDir
  Path directory;

  private static String manual() throws IOException {
    return Files.readString(ROOT.resolve("sdk/flink/README.md"));
  }

  private static String block(String language, String beginning) throws IOException {
    return Pattern.compile("(?s)```" + language + "\n(" + beginning + ".*?)```").matcher(manual()).results().findFirst().orElseThrow().group(1);
  }

  /** Runs the manual's commands, and returns the queue of results. */
  private Queue createQueues() throws Exception {
    ProcessBuilder shell = new ProcessBuilder("bash", "-ec", "hqueue() { command \"${HQUEUE_BIN:-hqueue}\" \"$@\"; }\n" + block("sh", "hqueue create"));
    shell.environment().keySet().removeIf(name -> name.startsWith("HQUEUE_") && !name.equals("HQUEUE_BIN"));
    shell.environment().put("HQUEUE_CONNECT", broker.getAddress());
    Process process = shell.directory(ROOT.toFile()).redirectErrorStream(true).start();
    String output = new String(process.getInputStream().readAllBytes(), UTF_8);
    assertEquals(0, process.waitFor(), output);
    return endpoint("counts").client(0).build();
  }

  /** The file may span several windows, so this adds up the number at the end of each message by its key. */
  private void awaitTotals(Queue counts, Map<String, Long> expected) throws Exception {
    Callable<Map<String, Long>> totals = () -> stored(counts).stream().collect(Collectors.toMap(message -> new String(message.getKey(), UTF_8),
        message -> Long.parseLong(message.getText().replaceAll(".*\\D(\\d+)}?$", "$1")), Long::sum));
    await(() -> totals.call().values().stream().reduce(0L, Long::sum) >= expected.values().stream().reduce(0L, Long::sum));
    assertEquals(expected, totals.call());
  }

  @Test
  void theWordCountCountsTheFile() throws Exception {
    Path source = Files.writeString(directory.resolve("WordCount.java"), block("java", "import"));
    assertEquals(0, ToolProvider.getSystemJavaCompiler().run(null, null, null, "-proc:none", source.toString()));
    try (Queue counts = createQueues(); Queue lines = endpoint("lines").client(0).build()) {
      PackagedProgram program = PackagedProgram.newBuilder().setUserClassPaths(List.of(directory.toUri().toURL()))
          .setEntryPointClassName("WordCount").setArguments(broker.getAddress()).build();
      JobGraph job = PackagedProgramUtils.createJobGraph(program, new Configuration(), 2, false);
      Cluster.shared().flink.runDetached(job);
      try {
        awaitTotals(counts, Pattern.compile("\\w+").matcher(Files.readString(ROOT.resolve("LICENSE"))).results()
            .collect(Collectors.groupingBy(word -> word.group().toLowerCase(Locale.ROOT), Collectors.counting())));
        await(() -> lines.getLag("word-count").getMessages() == 0);
      } finally {
        Cluster.shared().flink.cancelJob(job.getJobID());
      }
    }
  }

  @Test
  void theSqlCountsTheLines() throws Exception {
    StreamTableEnvironment tables = StreamTableEnvironment.create(environment(1, null));
    try (Queue counts = createQueues(); Queue lines = endpoint("lines").client(0).build()) {
      for (String statement : block("sql", "").replace("127.0.0.1:9190", broker.getAddress()).split(";\n")) {
        tables.executeSql(statement).getJobClient().ifPresent(jobs::add);
      }
      awaitTotals(counts, Map.of("license", (long) stored(lines).size()));
    }
  }

  @Test
  void everyOptionIsDescribed() throws Exception {
    for (ConfigOption<?> option : new HQueueTableFactory().optionalOptions()) {
      assertTrue(manual().contains("`" + option.key() + "`"), option.key());
    }
  }
}
