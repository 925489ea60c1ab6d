package com.etao.hadoop.hbase.queue;

import static com.etao.hadoop.hbase.queue.Fixtures.await;
import static com.etao.hadoop.hbase.queue.Fixtures.drain;
import static com.etao.hadoop.hbase.queue.Fixtures.message;
import static com.etao.hadoop.hbase.queue.Fixtures.values;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.etao.hadoop.hbase.queue.testing.TestBroker;
import java.io.File;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import javax.tools.ToolProvider;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIfSystemProperty;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.io.TempDir;

/** Runs src/test/spring/Shop.java with the beans of docs/java.md. */
@EnabledIfSystemProperty(named = "spring.jars", matches = ".+", disabledReason = "sdk/java/test downloads Spring Boot")
class SpringBootTest {
  private static final String IMPORTS = "import com.etao.hadoop.hbase.queue.*; import java.time.*; import org.springframework.context.annotation.*;\n"
      + "import com.etao.hadoop.hbase.queue.tasks.*; import tools.jackson.databind.ObjectMapper;\n"
      + "import org.springframework.boot.context.event.*; import org.springframework.context.*; import org.springframework.context.event.*;\n"
      + "import org.springframework.stereotype.*;\n";

  @RegisterExtension
  final TestBroker broker = new TestBroker();
  @TempDir
  Path directory;
  private Process shop;

  @Test
  void aServiceSurvivesABrokerRestartAndShutsDownGracefully() throws Exception {
    Queue orders = broker.createQueue("orders", 1);
    Queue invoices = broker.createQueue("invoices", 1);
    Queue logs = broker.createQueue("logs", 1);
    startShop();
    try {
      String url = "http://127.0.0.1:" + awaitLog("started on port (\\d+)").group(1);
      awaitLog("the shop is ready");
      broker.kill();
      assertEquals(200, get(url + "/send").get().statusCode());
      broker.start();
      orders.put(message("relayed"));
      await(() -> orders.getLag("billing").getMessages() == 0);
      await(() -> values(drain(logs.getQueueScanner(new Scan()))).contains("keeps trying"));
      assertEquals(200, get(url + "/mail").get().statusCode());
      awaitLog("mailing a@example.com");
      CompletableFuture<HttpResponse<String>> slow = get(url + "/slow");
      awaitLog("the slow request has begun");
      shop.toHandle().destroy();
      awaitLog("Commencing graceful shutdown");
      shop.getOutputStream().close();
      assertEquals("ACTIVE", slow.get().body());
      assertEquals(143, shop.waitFor());
    } finally {
      shop.destroyForcibly();
    }
    assertTrue(Files.readString(directory.resolve("log")).contains("the mailer closes after 1 mail"));
    assertEquals("outage relayed request bean", values(drain(invoices.getQueueScanner(new Scan()))));
  }

  @Test
  void aBacklogRunsOnlyWhileTheWholeApplicationWorks() throws Exception {
    broker.createQueue("orders", 1);
    broker.createQueue("logs", 1);
    Queue jobs = broker.createQueue("jobs", 1);
    for (int number = 0; number < 20; number++) {
      jobs.put(new Message("send-mail", "{\"to\": \"user-" + number + "\"}").withKey("one at a time"));
    }
    startShop();
    try {
      awaitLog("mailing user-0");
      awaitLog("the shop is ready");
      shop.toHandle().destroy();
      assertEquals(143, shop.waitFor());
    } finally {
      shop.destroyForcibly();
    }
    String log = Files.readString(directory.resolve("log"));
    for (String line : List.of("before ready: CONNECTING CONNECTING", "heard user-0", "the audit closes: STOPPED STOPPED", "closes after 1 mail")) {
      assertTrue(log.contains(line), log);
    }
    await(() -> jobs.getLag("tasks").getMessages() == 19);
  }

  private void startShop() throws IOException {
    shop = Fixtures.java(compile(), directory.resolve("log"), "-Dhqueue.connect=" + broker.getAddress(), "Shop",
        "--server.address=127.0.0.1", "--server.port=0", "--server.shutdown=graceful").start();
  }

  /** Returns the class path of the application. */
  private String compile() throws IOException {
    List<String> entries = new ArrayList<>(List.of(System.getProperty("java.class.path").split(File.pathSeparator)));
    entries.removeIf(entry -> entry.contains("slf4j"));
    entries.add(directory.toString());
    try (Stream<Path> jars = Files.list(Path.of(System.getProperty("spring.jars")))) {
      jars.forEach(jar -> entries.add(jar.toString()));
    }
    String classPath = String.join(File.pathSeparator, entries);
    Path beans = Files.writeString(directory.resolve("Queues.java"), IMPORTS + example("@Configuration"));
    Path mail = Files.writeString(directory.resolve("Mail.java"), example("public class Mail"));
    assertEquals(0, ToolProvider.getSystemJavaCompiler().run(null, null, null, "-cp", classPath, "-d", directory.toString(), beans.toString(),
        mail.toString(), "src/test/spring/Shop.java", "src/test/spring/Mailer.java", "src/test/spring/Audit.java"));
    return classPath;
  }

  private static String example(String start) throws IOException {
    Matcher example = Pattern.compile("(?s)```java\n(" + start + ".*?)```").matcher(Files.readString(Path.of("../../docs/java.md")));
    assertTrue(example.find());
    return example.group(1);
  }

  private Matcher awaitLog(String pattern) throws Exception {
    Matcher matcher = Pattern.compile(pattern).matcher("");
    await(() -> {
      String log = Files.readString(directory.resolve("log"));
      assertTrue(shop.isAlive(), log);
      return matcher.reset(log).find();
    });
    return matcher;
  }

  private static CompletableFuture<HttpResponse<String>> get(String url) {
    return HttpClient.newHttpClient().sendAsync(HttpRequest.newBuilder(URI.create(url)).build(), HttpResponse.BodyHandlers.ofString());
  }
}
