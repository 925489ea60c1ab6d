package com.etao.hadoop.hbase.queue;

import static com.etao.hadoop.hbase.queue.Fixtures.await;
import static com.etao.hadoop.hbase.queue.Fixtures.drain;
import static com.etao.hadoop.hbase.queue.Fixtures.failure;
import static com.etao.hadoop.hbase.queue.Fixtures.text;
import static com.etao.hadoop.hbase.queue.Fixtures.values;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.TaskFixtures.Mail;
import com.etao.hadoop.hbase.queue.tasks.EnqueueManyException;
import com.etao.hadoop.hbase.queue.tasks.Job;
import com.etao.hadoop.hbase.queue.tasks.JobOptions;
import com.etao.hadoop.hbase.queue.tasks.Task;
import com.etao.hadoop.hbase.queue.tasks.Tasks;
import com.etao.hadoop.hbase.queue.testing.TestBroker;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.postgresql.PGConnection;

class TaskTransactionTest {
  private static final String AWKWARD = "o'Zo\u00eb \"\\\n";

  @Test
  void onlyCommittedJobsReachTheQueue() throws Exception {
    try (Postgres postgres = new Postgres();
        Connection connection = postgres.connect();
        Statement sql = connection.createStatement();
        TestBroker broker = new TestBroker("--outbox", postgres.url())) {
      broker.start();
      Queue queue = broker.createQueue("jobs", 1);
      // Any call to the broker would fail.
      HQueueClient closed = HQueueClient.builder().connect(broker.getAddress()).buildClient();
      closed.close();
      Tasks tasks = TaskFixtures.builder("jobs").client(closed).build();
      Task<Mail> mail = tasks.define("mail", Mail.class);
      assertThrows(IllegalArgumentException.class, () -> mail.enqueue(Mail.to("at once"), in(connection)));
      connection.setAutoCommit(false);
      HQueueException noOutbox = failure(Code.FAILED, () -> mail.enqueue(Mail.to("early"), in(connection)));
      assertInstanceOf(SQLException.class, noOutbox.getCause());
      assertFalse(noOutbox.mayHaveTakenEffect());
      connection.rollback();
      sql.execute(broker.run("outbox", "sql"));
      connection.commit();

      mail.enqueue(Mail.to("rolled back"), in(connection));
      connection.rollback();
      mail.enqueue(Mail.to("delay"), in(connection).setDelay(Duration.ofDays(366)));
      mail.enqueue(Mail.to("time"), in(connection).setDeliverAt(Instant.now().plus(Duration.ofDays(200))));
      Job keyless = mail.enqueue(Mail.to("a"), in(connection).setUnique(true));
      mail.enqueue(Mail.to("b"), in(connection).setKey(AWKWARD).setHeader("h", AWKWARD));
      ResultSet hours = sql.executeQuery(
          "SELECT string_agg(round(extract(epoch FROM deliver_at - now()) / 3600)::text, ' ' ORDER BY id) FROM hqueue_outbox.messages");
      hours.next();
      assertEquals(366 * 24 + " " + 200 * 24, hours.getString(1));
      connection.commit();

      await(() -> drain(queue.getQueueScanner(new Scan())).size() >= 2);
      List<Message> stored = drain(queue.getQueueScanner(new Scan()));
      assertEquals("{\"to\":\"a\"} {\"to\":\"b\"}", values(stored));
      assertEquals(List.of(keyless.getKey(), AWKWARD, AWKWARD),
          List.of(text(stored.get(0).getKey()), text(stored.get(1).getKey()), text(stored.get(1).getHeaders().get("h"))));
      assertEquals(keyless.getKey(), "hq-unique-" + text(stored.get(0).getHeaders().get("hq-unique")));
      assertNull(keyless.getReceipt());
      checkBulkStatements(tasks, mail, connection);
    }
  }

  private static void checkBulkStatements(Tasks tasks, Task<Mail> mail, Connection connection) throws Exception {
    // The driver now reads only the first rows of a result.
    connection.unwrap(PGConnection.class).setDefaultFetchSize(2);
    JobOptions now = in(connection).setKey("bulk").setHeader("h", AWKWARD);
    JobOptions later = in(connection).setKey("bulk").setDeliverAt(Instant.now().plus(Duration.ofDays(1)));
    List<Job> jobs = IntStream.range(0, 1200).mapToObj(n -> mail.job(Mail.to(AWKWARD + n), n % 2 == 0 ? now : later)).collect(Collectors.toList());
    assertEquals(jobs.size(), tasks.enqueueMany(jobs));
    try (Statement sql = connection.createStatement()) {
      ResultSet rows = sql.executeQuery("SELECT string_agg(convert_from(value, 'UTF8'), ' ' ORDER BY id), count(deliver_at)"
          + " FROM hqueue_outbox.messages WHERE key = 'bulk'");
      rows.next();
      assertEquals(jobs.stream().map(job -> job.getMessage().getText()).collect(Collectors.joining(" ")), rows.getString(1));
      assertEquals(jobs.size() / 2, rows.getInt(2));
    }
    connection.rollback();
    connection.setReadOnly(true);
    EnqueueManyException refused = assertThrows(EnqueueManyException.class, () -> tasks.enqueueMany(jobs.subList(0, 3)));
    assertEquals(3, refused.getTaken());
    assertEquals(3, refused.getFailures().size());
    assertInstanceOf(SQLException.class, refused.getFailures().get(2).getError().getCause());
  }

  private static JobOptions in(Connection connection) {
    return new JobOptions().setTransaction(connection);
  }
}
