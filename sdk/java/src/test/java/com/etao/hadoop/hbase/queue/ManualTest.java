package com.etao.hadoop.hbase.queue;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.etao.hadoop.hbase.queue.testing.TestBroker;
import com.fasterxml.jackson.databind.ObjectMapper;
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
import org.junit.jupiter.api.function.ThrowingConsumer;
import org.junit.jupiter.api.io.TempDir;

/** Compiles the examples of the manual for Java 8, and runs them. See also SpringBootTest. */
class ManualTest {
  @RegisterExtension
  final TestBroker broker = new TestBroker();

  private static List<String> blocks(String page, String language) throws Exception {
    return Pattern.compile("(?s)```" + language + "\n(.*?)```").matcher(Files.readString(Path.of("../../docs", page))).results()
        .map(block -> block.group(1)).collect(Collectors.toCollection(ArrayList::new));
  }

  /** Runs the statements as one program, and then the test class. */
  @Test
  void theExamplesWork(@TempDir Path directory) throws Throwable {
    List<String> blocks = blocks("java.md", "java");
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
    broker.run(blocks("java.md", "sh").get(0).trim().substring("hqueue ".length()).split(" "));
    String printed = outputOf(directory, loader -> {
      loader.loadClass("Manual").getMethod("statements").invoke(null);
      loader.loadClass("Manual").getMethod("test").invoke(null);
    });
    for (String line : List.of("stored as ", "cancelled true true", "billing order 18, attempt 1", "reporting order 18", "found order 18",
        "fetched order 18", "ACTIVE with a lag of 0", "the job is queued", "reminder cancelled: true", "mailing a@example.com, attempt 1",
        "enqueued 2", "duplicate: false", "offer cancelled: true", "recorded c@example.com", "mailing d@example.com")) {
      assertTrue(printed.contains(line), printed);
    }
  }

  @Test
  void theProgramForTheOriginalApiWorks(@TempDir Path directory) throws Throwable {
    Path source = Files.writeString(directory.resolve("Pages.java"), blocks("original.md", "java").get(0));
    assertEquals(0, ToolProvider.getSystemJavaCompiler().run(null, null, null, "--release", "8", "-Xlint:-options", source.toString()));
    String create = blocks("original.md", "sh").stream().filter(block -> block.startsWith("hqueue create")).findAny().get();
    broker.run(create.trim().substring("hqueue ".length()).split(" "));
    String printed = outputOf(directory, loader -> loader.loadClass("Pages").getMethod("main", String[].class).invoke(null, (Object) new String[0]));
    assertTrue(printed.contains("scanned page 1") && printed.contains("received page 1"), printed);
  }

  @Test
  void theOptionalArgumentFitsOldAndNewCode(@TempDir Path directory) throws Throwable {
    String page = Files.readString(Path.of("../../docs/workers.md"));
    String field = Pattern.compile("`(@JsonInclude.*?)`").matcher(page).results().findAny().get().group(1);
    Path source = Files.writeString(directory.resolve("Copied.java"), "import com.fasterxml.jackson.annotation.JsonInclude;"
        + "public class Copied { public String to; " + field + " }");
    assertEquals(0, ToolProvider.getSystemJavaCompiler().run(null, null, null, source.toString()));
    String printed = outputOf(directory, loader -> {
      ObjectMapper mapper = new ObjectMapper();
      for (String job : List.of("{'to':'a'}", "{'to':'a','cc':'b'}")) {
        System.out.print(mapper.writeValueAsString(mapper.readValue(job.replace('\'', '"'), loader.loadClass("Copied"))));
      }
    });
    assertEquals("{'to':'a'}{'to':'a','cc':'b'}", printed.replace('"', '\''));
  }

  /** Runs classes from the directory against the test's broker, and returns what they print. */
  private String outputOf(Path directory, ThrowingConsumer<ClassLoader> program) throws Throwable {
    ByteArrayOutputStream printed = new ByteArrayOutputStream();
    PrintStream standard = System.out;
    try (URLClassLoader loader = new URLClassLoader(new URL[] {directory.toUri().toURL()}, getClass().getClassLoader())) {
      System.setProperty("hqueue.connect", broker.getAddress());
      System.setOut(new PrintStream(printed, true));
      program.accept(loader);
    } finally {
      System.setOut(standard);
      System.clearProperty("hqueue.connect");
    }
    return printed.toString();
  }
}
