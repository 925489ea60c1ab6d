package com.etao.hadoop.hbase.queue;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.etao.hadoop.hbase.queue.testing.TestBroker;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.ByteArrayOutputStream;
import java.io.File;
import java.io.PrintStream;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import javax.tools.ToolProvider;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.function.ThrowingConsumer;
import org.junit.jupiter.api.io.TempDir;

/** Compiles the examples of the manual and of the Javadoc for Java 8, and runs them. See also SpringBootTest. */
class ManualTest {
  private static final Pattern CLASS = Pattern.compile("(?m)^(?:public )?class (\\w+)");
  private static final Pattern JAVADOC_EXAMPLE = Pattern.compile("(?s)<pre>\\{@code\n(.*?)}</pre>");

  @RegisterExtension
  final TestBroker broker = new TestBroker();

  private static List<String> blocks(String page, String language) throws Exception {
    return Pattern.compile("(?s)```" + language + "\n(.*?)```").matcher(Files.readString(Path.of("../../docs", page))).results()
        .map(block -> block.group(1)).collect(Collectors.toCollection(ArrayList::new));
  }

  /** The examples in the Javadoc of all classes, each in a block of its own. */
  private static String javadocExamples() throws Exception {
    StringBuilder examples = new StringBuilder();
    try (Stream<Path> files = Files.walk(Path.of("src/main/java"))) {
      for (Path file : files.filter(Files::isRegularFile).sorted().collect(Collectors.toList())) {
        Matcher example = JAVADOC_EXAMPLE.matcher(Files.readString(file));
        while (example.find()) {
          examples.append("{\n").append(example.group(1).replaceAll("(?m)^ *\\*", "")).append("\n}\n");
        }
      }
    }
    return examples.toString();
  }

  /** Compiles the classes of java.md, and a class {@code Manual} that runs its statements, its tests and the examples of the Javadoc. */
  private static void compileExamples(Path directory) throws Exception {
    List<String> blocks = blocks("java.md", "java");
    String imports = blocks.remove(0);
    blocks.removeIf(block -> block.startsWith("@Configuration"));
    List<String> arguments = new ArrayList<>(List.of("--release", "8", "-Xlint:-options"));
    StringBuilder statements = new StringBuilder();
    for (String block : blocks) {
      Matcher declaration = CLASS.matcher(block);
      if (declaration.find()) {
        arguments.add(Files.writeString(directory.resolve(declaration.group(1) + ".java"), imports + block).toString());
      } else {
        statements.append(block);
      }
    }
    String manual = imports
        + "import java.util.Arrays; import java.util.List; import java.util.concurrent.CountDownLatch; import java.util.stream.Stream;\n"
        + "public class Manual {\n"
        + "public static void statements() throws Exception {\n" + statements + "}\n"
        + "public static void tests() throws Exception { new JobsTest().sendsAMail(); OrdersTest test = new OrdersTest();\n"
        + "try (AutoCloseable broker = test.broker) { test.broker.start(); test.storesAnOrder(); } }\n"
        + "public static void managing() throws Exception { try (Worker worker = Jobs.worker()) { worker.start();\n"
        + "Digests.request(\"j@example.com\"); Admin.retryMails(Jobs.TASKS); Admin.sendAndWait(\"k@example.com\"); } }\n"
        + "public static void javadoc() throws Exception { Task<Mail> sendMail = Jobs.SEND_MAIL;\n"
        + "try (Queue orders = new HQueue(\"shop-orders\"); Tasks tasks = Jobs.TASKS) {\n" + javadocExamples() + "} } }";
    arguments.add(Files.writeString(directory.resolve("Manual.java"), manual).toString());
    assertEquals(0, ToolProvider.getSystemJavaCompiler().run(null, null, null, arguments.toArray(new String[0])));
  }

  @Test
  void theExamplesWork(@TempDir Path directory) throws Throwable {
    compileExamples(directory);
    broker.run(blocks("java.md", "sh").get(0).trim().substring("hqueue ".length()).split(" "));
    String printed = outputOf(directory, loader -> {
      for (String method : List.of("statements", "tests", "managing", "javadoc")) {
        loader.loadClass("Manual").getMethod(method).invoke(null);
      }
    });
    for (String line : List.of("stored as ", "billing order 17, attempt 1", "mailing c@example.com", "8 partitions", "cancelled true true",
        "reporting order 18", "found order 18", "fetched order 18", "ACTIVE with a lag of 0", "reminder cancelled: true", "enqueued 2",
        "duplicate: false", "offer cancelled: true", "dead: 0", "the job has succeeded")) {
      assertTrue(printed.contains(line), printed);
    }
  }

  @Test
  void theWorkersRunUntilSigterm(@TempDir Path directory) throws Exception {
    compileExamples(directory);
    String printed = runUntil(directory, "Jobs", "mailing a@example.com");
    assertTrue(printed.contains("the job is queued"), printed);
    try (Queue jobs = HQueue.builder("jobs").connect(broker.getAddress()).build()) {
      jobs.put(new Message("send-mail", "{\"to\": \"d@example.com\"}"));
      runUntil(directory, "MailWorker", "mailing d@example.com");
      assertEquals(0, jobs.getLag("tasks").getMessages());
    }
  }

  /** Runs a program until it prints the text, stops it with SIGTERM, and returns all that it has printed. */
  private String runUntil(Path directory, String program, String text) throws Exception {
    Path log = directory.resolve(program + ".log");
    String classPath = directory + File.pathSeparator + System.getProperty("java.class.path");
    Process process = Fixtures.java(classPath, log, "-Dhqueue.connect=" + broker.getAddress(), program).start();
    try {
      Fixtures.await(() -> {
        assertTrue(process.isAlive(), Files.readString(log));
        return Files.readString(log).contains(text);
      });
      process.destroy();
      assertEquals(143, process.waitFor());
    } finally {
      process.destroyForcibly();
    }
    return Files.readString(log);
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
