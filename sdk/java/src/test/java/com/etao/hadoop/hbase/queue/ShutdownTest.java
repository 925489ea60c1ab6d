package com.etao.hadoop.hbase.queue;

import static com.etao.hadoop.hbase.queue.Fixtures.await;
import static com.etao.hadoop.hbase.queue.Fixtures.drain;
import static com.etao.hadoop.hbase.queue.Fixtures.message;
import static com.etao.hadoop.hbase.queue.Fixtures.putWords;
import static com.etao.hadoop.hbase.queue.Fixtures.values;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.etao.hadoop.hbase.queue.testing.TestBroker;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.io.TempDir;

class ShutdownTest {
  @RegisterExtension
  static final TestBroker BROKER = new TestBroker();

  /** Relays from "in" to "out", and exits at the message "exit". The producer's messages are stuck until 1 s after the drain. */
  static final class Relay {
    private Relay() {}

    public static void main(String[] arguments) throws Exception {
      Thread main = Thread.currentThread();
      Proxy proxy = new Proxy(arguments[0]);
      Producer producer = HQueue.builder("out").connect(proxy.address()).build().createProducer();
      proxy.dropsReplies = true;
      Subscription subscription = new Subscription("s").setStart("earliest").setDrainTimeout(Duration.ofHours(1));
      HQueue.builder("in").connect(arguments[0]).build().subscribe(subscription, message -> {
        if (message.getText().equals("exit")) {
          await(() -> Arrays.stream(main.getStackTrace()).anyMatch(frame -> frame.getMethodName().equals("awaitStop"))
              && main.getState() == Thread.State.WAITING);
          System.exit(3);
        }
        producer.send(message(message.getText()));
      }).awaitStop();
      Thread.sleep(1000);
      proxy.cut();
    }
  }

  /** Sends from a shutdown hook, after the SDK's own hook has ended, and never flushes. */
  static final class LateSender {
    private LateSender() {}

    public static void main(String[] arguments) throws Exception {
      Producer producer = HQueue.builder("late").connect(arguments[0]).build().createProducer();
      Runtime.getRuntime().addShutdownHook(new Thread(() -> {
        while (!Exit.isLate() || Thread.getAllStackTraces().keySet().stream().anyMatch(thread -> thread.getName().equals("hqueue-shutdown"))) {
          Thread.yield();
        }
        producer.send(message("late"));
      }));
      producer.send(new Message("", "no topic"));
      producer.send(message("early"));
    }
  }

  @Test
  void aCarelessProgramWithoutALoggerStoresItsMessagesOrSaysSo(@TempDir Path directory) throws Exception {
    Queue queue = BROKER.createQueue("late", 1);
    String withoutBinding = System.getProperty("java.class.path").replace("slf4j-simple", "absent");
    Path output = directory.resolve("output");
    Process program = Fixtures.java(withoutBinding, output, LateSender.class.getName(), BROKER.getAddress()).start();
    try {
      assertEquals(0, program.waitFor());
    } finally {
      program.destroyForcibly();
    }
    String log = Files.readString(output);
    assertTrue(log.contains("dropped 1 message for queue late"), log);
    assertTrue(values(drain(queue.getQueueScanner(new Scan()))).equals("early late") || log.contains("the JVM is exiting"), log);
  }

  @Test
  void anExitInAListenerDrainsAndFlushes() throws Exception {
    Queue in = BROKER.createQueue("in", 1);
    Queue out = BROKER.createQueue("out", 1);
    putWords(in, 0, "a b c exit");
    String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
    Process relay = new ProcessBuilder(java, "-cp", System.getProperty("java.class.path"), Relay.class.getName(), BROKER.getAddress())
        .redirectErrorStream(true).redirectOutput(ProcessBuilder.Redirect.DISCARD).start();
    try {
      assertEquals(3, relay.waitFor());
    } finally {
      relay.destroyForcibly();
    }
    assertEquals("a b c", values(drain(out.getQueueScanner(new Scan()))));
    List<Message> again = new CopyOnWriteArrayList<>();
    try (HQueueSubscriber subscriber = in.subscribe(new Subscription("s"), again::add)) {
      await(() -> !again.isEmpty());
      subscriber.stop("done");
    }
    assertEquals("exit", values(again));
  }
}
