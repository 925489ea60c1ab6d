package com.etao.hadoop.hbase.queue;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.stream.Collectors;
import java.util.stream.Stream;

final class Fixtures {
  interface Action {
    void run() throws Exception;
  }

  private Fixtures() {}

  static Message message(Object value) {
    return new Message("t", value.toString());
  }

  static String text(byte[] bytes) {
    return new String(bytes, UTF_8);
  }

  /** One message for each word, stored together in a partition. */
  static PutResult putWords(Queue queue, int partition, String words) throws HQueueException {
    return queue.put((short) partition, Stream.of(words.split(" ")).map(Fixtures::message).collect(Collectors.toList()));
  }

  static List<Message> drain(MessageScanner scanner) throws HQueueException {
    try (scanner) {
      List<Message> all = new ArrayList<>();
      for (Message message; (message = scanner.next()) != null;) {
        all.add(message);
      }
      return all;
    }
  }

  static String values(List<Message> messages) {
    return messages.stream().map(Message::getText).collect(Collectors.joining(" "));
  }

  static HQueueException failure(Code code, Action action) {
    Throwable thrown = assertThrows(Exception.class, action::run);
    HQueueException error = (HQueueException) (thrown instanceof ExecutionException ? thrown.getCause() : thrown);
    assertEquals(code, error.getCode(), error.toString());
    return error;
  }

  /** A JVM whose output goes to a file. */
  static ProcessBuilder java(String classPath, Path output, String... arguments) {
    String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
    ProcessBuilder builder = new ProcessBuilder(java, "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", classPath);
    builder.command().addAll(List.of(arguments));
    return builder.redirectErrorStream(true).redirectOutput(output.toFile());
  }

  /** The test's timeout ends the wait. */
  static void await(Callable<Boolean> condition) throws Exception {
    while (!condition.call()) {
      Thread.sleep(10);
    }
  }
}
