package com.etao.hadoop.hbase.queue;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.etao.hadoop.hbase.queue.testing.TestBroker;
import java.nio.file.Files;
import java.nio.file.Path;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class TestBrokerTest {
  @TempDir
  Path directory;

  static final class Starter {
    public static void main(String[] arguments) throws Exception {
      try (TestBroker broker = new TestBroker()) {
        broker.start();
      }
    }
  }

  /** Starts a broker in a JVM whose PATH holds only the test's directory, and returns the output. */
  private String start(int expectedStatus) throws Exception {
    Path output = directory.resolve("output");
    ProcessBuilder builder = Fixtures.java(System.getProperty("java.class.path"), output, Starter.class.getName());
    builder.environment().put("HQUEUE_BIN", "");
    builder.environment().put("PATH", directory.toString());
    assertEquals(expectedStatus, builder.start().waitFor(), Files.readString(output));
    return Files.readString(output);
  }

  @Test
  void findsTheBinaryOnThePath() throws Exception {
    Files.createSymbolicLink(directory.resolve("hqueue"), Path.of(System.getenv("HQUEUE_BIN")));
    start(0);
  }

  @Test
  void saysHowToInstallAMissingBinary() throws Exception {
    String output = start(1);
    assertTrue(output.contains("docs/install.md"), output);
  }
}
