package com.etao.hadoop.hbase.queue;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.etao.hadoop.hbase.queue.testing.TestBroker;
import java.net.BindException;
import java.net.ConnectException;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledOnOs;
import org.junit.jupiter.api.condition.OS;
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
  @EnabledOnOs(OS.LINUX)
  void aKilledBrokerKeepsItsPortAndRefusesConnections() throws Exception {
    try (TestBroker broker = new TestBroker(); Socket other = new Socket()) {
      broker.start();
      int port = Integer.parseInt(broker.getAddress().split(":")[1]);
      broker.kill();
      assertThrows(BindException.class, () -> other.bind(new InetSocketAddress("127.0.0.1", port)));
      assertThrows(ConnectException.class, () -> new Socket("127.0.0.1", port).close());
      broker.start();
      new Socket("127.0.0.1", port).close();
    }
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
