import static java.nio.charset.StandardCharsets.UTF_8;

import com.etao.hadoop.hbase.queue.*;
import com.etao.hadoop.hbase.queue.tasks.*;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Semaphore;

/** A program that uses what commit e569285 added to the Java SDK. Run it with assertions enabled. Frozen: do not edit. */
public final class Program {
  private record Mail(String to) {}

  private static final JsonCodec CODEC = JsonCodec.of(
      mail -> ("{\"to\":\"" + ((Mail) mail).to() + "\"}").getBytes(UTF_8),
      (json, type) -> new Mail(new String(json, UTF_8).split("\"")[3]));

  /** HQUEUE_CONNECT names a broker. */
  public static void main(String[] arguments) throws Exception {
    TaskPolicy policy = new TaskPolicy()
        .withMaxAttempts(2)
        .withRetryMin(Duration.ofMillis(1))
        .withRetryMax(Duration.ofSeconds(1))
        .withExpires(Duration.ofHours(1))
        .withMissed(TaskPolicy.Missed.SKIP);
    assert policy.getMaxAttempts().getAsInt() == 2;
    assert !skips(TaskPolicy.Missed.RUN);
    try (Tasks tasks = Tasks.builder("jobs", CODEC).partitions(1).build()) {
      Task<Mail> send = tasks.define("send", Mail.class, policy);
      transact(send);
      enqueue(tasks, send);
      run(tasks, send);
    }
    hang();
  }

  /** Returns a JDBC object that collects its statements and their parameters. */
  private static <T> T jdbc(Class<T> type, List<String> seen) {
    InvocationHandler handler = (proxy, method, arguments) -> {
      if (arguments != null) {
        Object last = arguments[arguments.length - 1];
        seen.add(last instanceof byte[] ? new String((byte[]) last, UTF_8) : String.valueOf(last));
      }
      if (method.getReturnType() == PreparedStatement.class) {
        return jdbc(PreparedStatement.class, seen);
      }
      return method.getReturnType() == boolean.class ? Boolean.FALSE : null;
    };
    return type.cast(Proxy.newProxyInstance(Program.class.getClassLoader(), new Class<?>[] {type}, handler));
  }

  private static void transact(Task<Mail> send) throws HQueueException {
    List<String> seen = new ArrayList<>();
    Connection connection = jdbc(Connection.class, seen);
    Job job = send.enqueue(new Mail("relayed"), new JobOptions().setKey("k").setTransaction(connection));
    assert job.getTransaction() == connection;
    assert seen.get(0).contains("hqueue_outbox.put(") : seen;
    assert seen.containsAll(List.of("jobs", "send", "{\"to\":\"relayed\"}", "k")) : seen;
  }

  private static void enqueue(Tasks tasks, Task<Mail> send) throws EnqueueManyException, HQueueException {
    JobOptions keyed = new JobOptions().setKey("k");
    assert send.job(new Mail("unused")).getTask().equals("send");
    assert tasks.enqueueMany(List.of(send.job(new Mail("ann"), keyed), send.job(new Mail("nobody"), keyed))) == 2;

    JobOptions once = new JobOptions().setKey("k").setIdempotencyKey("order-17");
    Job first = send.enqueue(new Mail("last"), once);
    assert first.getIdempotencyKey().equals("order-17");
    assert !first.getReceipt().isDuplicate();
    assert send.enqueue(new Mail("last"), once).getReceipt().isDuplicate();

    try {
      tasks.enqueueMany(List.of(send.job(new Mail("another value for the same key"), once)));
      throw new AssertionError("the broker must refuse the job");
    } catch (EnqueueManyException error) {
      assert error.getTaken() == 1;
      EnqueueManyException.Failure failure = error.getFailures().get(0);
      assert failure.getIndex() == 0;
      assert failure.getJob().getIdempotencyKey().equals("order-17");
      assert !failure.getError().isRetryable();
    }
  }

  private static void run(Tasks tasks, Task<Mail> send) throws Exception {
    List<String> seen = new CopyOnWriteArrayList<>();
    Worker worker = tasks.worker().setConcurrency(1).setOption("max-attempts", "1");
    worker.handle(send, mail -> {
      seen.add(mail.to());
      if (mail.to().equals("nobody")) {
        throw new IllegalStateException("on purpose");
      }
      if (mail.to().equals("last")) {
        worker.close();
      }
    });
    worker.run();
    assert seen.equals(List.of("ann", "nobody", "nobody", "last")) : seen;
  }

  private static void hang() throws Exception {
    Semaphore gate = new Semaphore(0);
    try (Tasks tasks = Tasks.builder("hung", CODEC).partitions(1).build()) {
      Task<Void> task = tasks.define("hang", Void.class, new TaskPolicy().withTimeout(Duration.ofMillis(200)));
      task.enqueue(null);
      tasks.worker().setExitOnHungJob(true).handle(task, none -> gate.acquireUninterruptibly()).run();
      throw new AssertionError("the worker must end with an error");
    } catch (HungJobException error) {
      assert error.getTask().equals("hang");
    } finally {
      gate.release();
    }
  }

  /** A switch expression without a default stops compiling if the enum grows. */
  private static boolean skips(TaskPolicy.Missed choice) {
    return switch (choice) {
      case RUN -> false;
      case SKIP -> true;
    };
  }
}
