package com.etao.hadoop.hbase.queue;

import static com.etao.hadoop.hbase.queue.Fixtures.await;
import static com.etao.hadoop.hbase.queue.Fixtures.failure;
import static com.etao.hadoop.hbase.queue.Fixtures.text;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.TaskFixtures.Mail;
import com.etao.hadoop.hbase.queue.tasks.JobOptions;
import com.etao.hadoop.hbase.queue.tasks.Task;
import com.etao.hadoop.hbase.queue.tasks.Tasks;
import com.etao.hadoop.hbase.queue.tasks.Worker;
import com.etao.hadoop.hbase.queue.testing.TestBroker;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.Collectors;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class TaskGrantsTest {
  @TempDir
  Path directory;

  private String auth(String action, String... words) throws Exception {
    ProcessBuilder command = new ProcessBuilder(System.getenv().getOrDefault("HQUEUE_BIN", "hqueue"), "auth", action, directory.toString());
    command.command().addAll(List.of(words));
    Process process = command.start();
    String token = text(process.getInputStream().readAllBytes()).trim();
    assertEquals(0, process.waitFor());
    return token;
  }

  private HQueueClient connect(TestBroker broker, String token) throws Exception {
    return HQueueClient.builder().connect(broker.getAddress()).tlsCa(directory.resolve("ca.pem")).token(token).buildClient();
  }

  @Test
  void eachSideNeedsOnlyItsOwnGrant() throws Exception {
    String adminToken = auth("init", "--host", "127.0.0.1");
    String webToken = auth("add", "web", "--grant", "produce:granted");
    String workerToken = auth("add", "worker", "--grant", "consume:granted");
    try (TestBroker broker = new TestBroker("--security", directory.toString()); CapturedLog log = new CapturedLog()) {
      broker.start();
      try (HQueueClient admin = connect(broker, adminToken);
          HQueueClient producer = connect(broker, webToken);
          HQueueClient consumer = connect(broker, workerToken);
          Tasks web = TaskFixtures.builder("granted").client(producer).build();
          Tasks back = TaskFixtures.builder("granted").client(consumer).build()) {
        Task<Mail> enqueued = web.define("mail", Mail.class);
        Task<Mail> handled = back.define("mail", Mail.class);
        failure(Code.NOT_FOUND, () -> enqueued.enqueue(Mail.to("early")));
        admin.queue("granted").createIfMissing(1, Duration.ofHours(1));
        List<String> ran = new CopyOnWriteArrayList<>();
        try (Worker worker = back.worker().handle(handled, argument -> ran.add(argument.to))) {
          worker.start();
          enqueued.enqueue(Mail.to("a"));
          assertFalse(web.cancel("nothing"));
          await(() -> ran.contains("a"));
        }
        assertEquals(List.of(), log.linesWith("WARN").stream().filter(line -> line.contains("granted")).collect(Collectors.toList()));
        JobOptions daily = new JobOptions().setCron("@daily");
        Worker scheduled = back.worker().handle(handled, argument -> ran.add(argument.to)).schedule(handled, Mail.to("daily"), daily);
        failure(Code.FORBIDDEN, scheduled::run);
        assertEquals(1, log.linesWith("needs the grant produce:granted").size());
        failure(Code.FORBIDDEN, web.worker()::run);
      }
    }
  }
}
