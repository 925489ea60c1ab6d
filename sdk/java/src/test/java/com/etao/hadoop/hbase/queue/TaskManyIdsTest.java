package com.etao.hadoop.hbase.queue;

import static com.etao.hadoop.hbase.queue.Fixtures.await;
import static com.etao.hadoop.hbase.queue.Fixtures.drain;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.etao.hadoop.hbase.queue.PutOptions.IfPending;
import com.etao.hadoop.hbase.queue.TaskFixtures.Mail;
import com.etao.hadoop.hbase.queue.tasks.EnqueueManyException;
import com.etao.hadoop.hbase.queue.tasks.Job;
import com.etao.hadoop.hbase.queue.tasks.JobOptions;
import com.etao.hadoop.hbase.queue.tasks.Recording;
import com.etao.hadoop.hbase.queue.tasks.Task;
import com.etao.hadoop.hbase.queue.tasks.Tasks;
import com.etao.hadoop.hbase.queue.testing.TestBroker;
import java.sql.Connection;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInfo;
import org.junit.jupiter.api.extension.RegisterExtension;

class TaskManyIdsTest {
  @RegisterExtension
  static final TestBroker BROKER = new TestBroker();

  private HQueueClient client;
  private Queue queue;
  private Tasks tasks;
  private Task<Mail> mail;

  @BeforeEach
  void connect(TestInfo test) throws Exception {
    String name = test.getTestMethod().orElseThrow().getName();
    client = HQueueClient.builder().connect(BROKER.getAddress()).buildClient();
    queue = client.queue(name);
    tasks = TaskFixtures.builder(name).client(client).partitions(4).build();
    mail = tasks.define("mail", Mail.class);
  }

  @AfterEach
  void disconnect() throws Exception {
    client.close();
  }

  private List<Message> stored() throws Exception {
    return drain(queue.getQueueScanner(new Scan()));
  }

  @Test
  void theIdsAreThoseOfTheMessages() throws Exception {
    // This is more than a chunk.
    int count = 1100;
    List<Job> jobs = new ArrayList<>();
    for (int index = 0; index < count; index++) {
      String to = "user-" + index;
      List<JobOptions> kinds = List.of(new JobOptions(), new JobOptions().setKey("k" + index % 7), new JobOptions().setDelay(Duration.ofMillis(1)),
          new JobOptions().setName(to), new JobOptions().setIdempotencyKey(to));
      jobs.add(mail.job(Mail.to(to), kinds.get(index % kinds.size())));
    }
    List<String> ids = tasks.enqueueManyWithIds(jobs);
    await(() -> stored().size() == count);
    Map<String, String> idByText = stored().stream().collect(Collectors.toMap(Message::getText, Message::jobId));
    assertEquals(jobs.stream().map(job -> idByText.get(job.getMessage().getText())).collect(Collectors.toList()), ids);
  }

  @Test
  void onlyADuplicateHasTheIdOfAnEarlierJob() throws Exception {
    Job once = mail.job(Mail.to("a"), new JobOptions().setIdempotencyKey("i"));
    Job kept = mail.job(Mail.to("a"), new JobOptions().setName("n").setDelay(Duration.ofHours(1)).setIfPending(IfPending.KEEP));
    Job plain = mail.job(Mail.to("a"));
    List<Job> jobs = List.of(once, kept, plain, once, kept, plain);
    List<String> stored = tasks.enqueueManyWithIds(jobs);
    tasks.record();
    for (List<String> ids : List.of(stored, tasks.enqueueManyWithIds(jobs))) {
      assertEquals(ids.subList(0, 2), ids.subList(3, 5));
      assertEquals(4, Set.copyOf(ids).size(), ids.toString());
    }
  }

  @Test
  void onlyStoredJobsHaveIdsAfterAFailure() throws Exception {
    Job first = mail.job(Mail.to("a"));
    Job last = mail.job(Mail.to("b"));
    assertThrows(EnqueueManyException.class, () -> tasks.enqueueManyWithIds(Arrays.asList(first, null, last)));
    assertEquals(stored().get(0).jobId(), first.jobId());
    assertNull(last.jobId());
  }

  @Test
  void aTransactionIsRefusedBeforeAnythingIsStored() {
    Recording recording = tasks.record();
    Connection unusable = (Connection) java.lang.reflect.Proxy.newProxyInstance(getClass().getClassLoader(), new Class<?>[] {Connection.class},
        (proxy, method, arguments) -> null);
    List<Job> jobs = List.of(mail.job(Mail.to("a")), mail.job(Mail.to("b"), new JobOptions().setTransaction(unusable)));
    assertThrows(IllegalArgumentException.class, () -> tasks.enqueueManyWithIds(jobs));
    assertEquals(List.of(), recording.getJobs());
  }
}
