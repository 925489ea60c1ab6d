package com.etao.hadoop.hbase.queue;

import static com.etao.hadoop.hbase.queue.Fixtures.await;
import static com.etao.hadoop.hbase.queue.Fixtures.failure;
import static com.etao.hadoop.hbase.queue.Fixtures.message;
import static com.etao.hadoop.hbase.queue.Fixtures.text;
import static org.junit.jupiter.api.Assertions.assertEquals;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.testing.TestBroker;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import javax.net.ssl.SSLContext;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class TlsTest {
  @TempDir
  Path directory;

  private String auth(String action, String... words) throws Exception {
    ProcessBuilder command = new ProcessBuilder(System.getenv().getOrDefault("HQUEUE_BIN", "hqueue"), "auth", action, directory.toString());
    command.command().addAll(List.of(words));
    Process process = command.start();
    String output = text(process.getInputStream().readAllBytes());
    assertEquals(0, process.waitFor());
    return output;
  }

  @Test
  void sharedConnectionsFollowARotatedToken() throws Exception {
    Path token = Files.writeString(directory.resolve("admin.token"), auth("init", "--host", "127.0.0.1"));
    Set<String> seen = ConcurrentHashMap.newKeySet();
    try (TestBroker broker = new TestBroker("--security", directory.toString())) {
      broker.start();
      try (HQueueClient client = HQueueClient.builder().connect(broker.getAddress()).tlsCa(directory.resolve("ca.pem")).tokenFile(token).buildClient()) {
        List<Producer> producers = new ArrayList<>();
        List<HQueueSubscriber> subscribers = new ArrayList<>();
        for (String name : List.of("a", "b", "c", "d", "e")) {
          Queue queue = client.queue(name);
          queue.createIfMissing(1, Duration.ofHours(1));
          producers.add(queue.createProducer());
          subscribers.add(queue.subscribe(new Subscription("s").setStart("earliest"), message -> seen.add(name + message.getText())));
        }
        producers.forEach(producer -> producer.send(message("before")).join());
        String rotated = auth("rotate", "admin");
        long pid = ProcessHandle.current().children().filter(child -> child.info().commandLine().orElse("").contains(directory.toString()))
            .findAny().orElseThrow().pid();
        assertEquals(0, new ProcessBuilder("sh", "-c", "kill -HUP " + pid).start().waitFor());
        await(() -> subscribers.stream().allMatch(subscriber -> subscriber.getLastError() != null));
        Files.writeString(token, rotated);
        producers.forEach(producer -> producer.send(message("after")));
        await(() -> seen.size() == 2 * producers.size());
      }
    }
  }

  @Test
  void credentialsAndHostNamesAreChecked() throws Exception {
    Path token = Files.writeString(directory.resolve("admin.token"), auth("init", "--host", "127.0.0.1"));
    Path ca = directory.resolve("ca.pem");
    auth("add", "writer", "--grant", "produce:q");
    List<Path> identity = auth("cert", "writer", "--kind", "client").lines().map(Path::of).collect(Collectors.toList());
    Path utf16 = Files.writeString(directory.resolve("utf16.token"), Files.readString(token), StandardCharsets.UTF_16);
    try (TestBroker broker = new TestBroker("--security", directory.toString())) {
      broker.start();
      broker.run("create", "q", "--partitions", "1", "--ttl", "1h", "--tls-ca", ca.toString(), "--token-file", token.toString());
      Supplier<HQueueBuilder> builder = () -> HQueue.builder("q").connect(broker.getAddress());
      try (Queue writer = builder.get().tlsCa(ca).tlsIdentity(identity.get(0), identity.get(1)).build();
          Queue admin = builder.get().tlsCa(ca).tokenFile(utf16).build()) {
        CompletableFuture<String> received = new CompletableFuture<>();
        admin.subscribe(new Subscription("s"), message -> received.complete(message.getText()));
        writer.createProducer().send(message("secret"));
        assertEquals("secret", received.get());
        failure(Code.FORBIDDEN, () -> writer.subscribe(new Subscription("s"), message -> { }));
        Thread.sleep(50);
        assertEquals(1, writer.getPartitionCount(), "an idle TLS connection survives its check");
      }
      try (Queue queue = builder.get().tlsCa(ca).tlsIdentity(identity.get(0), identity.get(1)).build()) {
        auth("add", "other", "--grant", "produce:q");
        Path otherKey = Path.of(auth("cert", "other", "--kind", "client").split("\n")[1]);
        Files.write(identity.get(1), Files.readAllBytes(otherKey));
        assertEquals(1, queue.getPartitionCount(), "a half-replaced pair of files is not used");
      }
      String otherName = broker.getAddress().replace("127.0.0.1", "localhost");
      SSLContext context = Pem.context(Files.readString(ca), null, null);
      failure(Code.UNTRUSTED, builder.get().sslContext(context).connect(otherName).build()::getPartitionCount);
      failure(Code.UNTRUSTED, builder.get().tls().build()::getPartitionCount);
      failure(Code.UNAUTHENTICATED, builder.get().sslContext(context).token("hq_wrong").build()::getPartitionCount);
      failure(Code.UNAUTHENTICATED, builder.get().build()::getPartitionCount);
      failure(Code.INVALID, builder.get().tlsCa(token)::build);
    }
  }
}
