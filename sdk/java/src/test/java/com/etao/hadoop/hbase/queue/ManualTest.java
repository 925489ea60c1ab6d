package com.etao.hadoop.hbase.queue;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.etao.hadoop.hbase.queue.testing.TestBroker;
import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import javax.tools.ToolProvider;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.io.TempDir;

/** Compiles the examples of docs/java.md for Java 8, and runs them: the statements as one program, and then the test class. See also SpringBootTest. */
class ManualTest {
  @RegisterExtension
  final TestBroker broker = new TestBroker();

  private static List<String> blocks(String language) throws Exception {
    return Pattern.compile("(?s)```" + language + "\n(.*?)```").matcher(Files.readString(Path.of("../../docs/java.md"))).results()
        .map(block -> block.group(1)).collect(Collectors.toCollection(ArrayList::new));
  }

  @Test
  void theExamplesWork(@TempDir Path directory) throws Exception {
    List<String> blocks = blocks("java");
    Path test = Files.writeString(directory.resolve("OrdersTest.java"), blocks.remove(blocks.size() - 1));
    String imports = blocks.remove(0);
    Path mail = Files.writeString(directory.resolve("Mail.java"), blocks.remove(0));
    Path signUps = Files.writeString(directory.resolve("SignUps.java"), imports + blocks.stream().filter(block -> block.startsWith("class SignUps")).findAny().get());
    blocks.removeIf(block -> block.startsWith("@Configuration") || block.startsWith("class SignUps"));
    Path source = Files.writeString(directory.resolve("Manual.java"), imports
        + "public class Manual { public static void statements() throws Exception {\n" + String.join("", blocks) + "}\n"
        + "public static void test() throws Exception { OrdersTest test = new OrdersTest();"
        + "try (AutoCloseable broker = test.broker) { test.broker.start(); test.storesAnOrder(); } } }");
    assertEquals(0, ToolProvider.getSystemJavaCompiler().run(null, null, null, "--release", "8", "-Xlint:-options", source.toString(), test.toString(),
        mail.toString(), signUps.toString()));
    broker.run(blocks("sh").get(0).trim().substring("hqueue ".length()).split(" "));
    ByteArrayOutputStream printed = new ByteArrayOutputStream();
    PrintStream standard = System.out;
    try (URLClassLoader loader = new URLClassLoader(new URL[] {directory.toUri().toURL()}, getClass().getClassLoader())) {
      System.setProperty("hqueue.connect", broker.getAddress());
      System.setOut(new PrintStream(printed, true));
      loader.loadClass("Manual").getMethod("statements").invoke(null);
      loader.loadClass("Manual").getMethod("test").invoke(null);
    } finally {
      System.setOut(standard);
      System.clearProperty("hqueue.connect");
    }
    for (String line : List.of("stored as ", "cancelled true true", "billing order 18, attempt 1", "reporting order 18", "found order 18",
        "fetched order 18", "ACTIVE with a lag of 0", "the job is queued", "reminder cancelled: true", "mailing a@example.com, attempt 1",
        "enqueued 2", "duplicate: false", "recorded c@example.com", "mailing d@example.com")) {
      assertTrue(printed.toString().contains(line), printed.toString());
    }
  }
}
