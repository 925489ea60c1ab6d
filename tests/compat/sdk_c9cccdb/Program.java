import static java.nio.charset.StandardCharsets.UTF_8;

import com.etao.hadoop.hbase.queue.*;
import com.etao.hadoop.hbase.queue.PutOptions.IfPending;
import com.etao.hadoop.hbase.queue.tasks.*;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;

/** A program that uses what commit c9cccdb added to the Java SDK. Run it with assertions enabled. Frozen: do not edit. */
public final class Program {
  // Only a failing run waits this long.
  private static final Duration WAIT = Duration.ofSeconds(60);
  // These keep delayed puts and schedules from becoming due during the run.
  private static final Duration LATER = Duration.ofHours(1);
  private static final Instant DUE = Instant.now().plus(LATER).truncatedTo(ChronoUnit.SECONDS);
  private static final String LEAP_DAY = "0 3 29 2 *";
  private static final String ZONE = "Europe/Berlin";

  private record Mail(String to) {}

  private static final class MailCodec implements JsonCodec {
    @Override
    public byte[] write(Object argument) {
      return ("{\"to\":\"" + ((Mail) argument).to() + "\"}").getBytes(UTF_8);
    }

    @Override
    public Object read(byte[] json, Class<?> type) {
      return new Mail(new String(json, UTF_8).split("\"")[3]);
    }
  }

  /** HQUEUE_CONNECT names a broker that has the empty queue q with two partitions. */
  public static void main(String[] arguments) throws Exception {
    try (HQueueClient client = HQueueClient.builder().fromEnvironment().buildClient()) {
      Queue queue = client.queue("q", WAIT);
      name(queue);
      explain(queue);
      runTasks(client);
    }
    recordTasks();
    Exception cause = new Exception();
    assert new RejectException("never", cause).getCause() == cause;
  }

  private static void name(Queue queue) throws HQueueException {
    Message message = new Message("t", "a").withKey("k");
    assert !queue.put(message, new PutOptions().setName("n").setEvery(LATER)).isReplaced();
    assert queue.put(message, new PutOptions().setName("n").setDelay(LATER).setIfPending(IfPending.KEEP)).isDuplicate();
    assert queue.listSchedules(null, 1).get(0).getEvery().equals(LATER);
    assert queue.put(message, new PutOptions().setName("n").setCron(LEAP_DAY).setTimeZone(ZONE)).isReplaced();
    Schedule schedule = queue.listSchedules(null, 1).get(0);
    assert List.of(schedule.getName(), schedule.getCron(), schedule.getTimeZone()).equals(List.of("n", LEAP_DAY, ZONE));
    assert new String(schedule.getTopic(), UTF_8).equals("t");
    assert schedule.getNext().isAfter(Instant.now());
    assert queue.listSchedules(schedule, 1).isEmpty();
    assert !queue.cancelNamed("n");
    assert queue.cancelNamed("n", schedule.getKey());
    assert !queue.cancelNamed("n", "k");
  }

  private static void explain(Queue queue) throws HQueueException {
    String handle = queue.put(new Message("t", "a"), new PutOptions().setDeliverAt(DUE)).getHandle();
    Explanation delayed = queue.explain(handle);
    assert delayed.getState().equals("delayed") && !delayed.getText().isEmpty();
    assert delayed.getDeliverAt().equals(DUE);
    assert queue.cancel(handle);

    Fetcher fetcher = queue.createFetcher(new Scan());
    fetcher.locate(new Subscription("s").setStart("earliest"));
    fetcher.heartbeat("s", (short) 0);
    Explanation stored = queue.explain(queue.put(new Message("t", "b"), new PutOptions()));
    assert stored.getSubscribers().containsKey("s");
    MessageStanding standing = queue.explain(stored.getPartition(), stored.getId()).get("s");
    assert standing.getState().equals("waiting");
    // Only the types of these are checked.
    String[] texts = {standing.getText(), standing.getReason(), standing.getEndpoint(), standing.getLastError()};
    MessageID[] ids = {standing.getBehind(), standing.getLetterId()};
    Instant time = standing.getTime();
    Integer attempts = standing.getAttempts();
    Long ahead = standing.getAhead();
    Duration wait = standing.getWait();
  }

  private static void runTasks(HQueueClient client) throws Exception {
    TasksBuilder builder = Tasks.builder("jobs", new MailCodec()).client(client).partitions(1).ttl(Duration.ofDays(1)).retryFor(WAIT);
    try (Tasks tasks = builder.build()) {
      Task<Mail> send = tasks.define("send", Mail.class, 3);
      Task<Void> report = tasks.define("report", Void.class);
      Job job = send.enqueue(new Mail("ann"));
      assert !job.getReceipt().isDuplicate();
      List<Object> seen = new CopyOnWriteArrayList<>();
      TaskHook hook = (task, message, run) -> {
        seen.add(task);
        run.call();
      };
      Worker worker = tasks.worker().setConcurrency(1).setOption("retry-max", "5m").setDrainTimeout(WAIT).setHook(hook);
      TaskHandler.WithMessage<Mail> handler = (mail, message) -> {
        seen.add(mail.to());
        seen.add(message.getId());
        worker.close();
      };
      worker.handle(send, handler).run();
      assert seen.equals(List.of("send", "ann", job.explain().getId()));
      assert worker.getLastError() == null;

      TaskHandler<Void> reporter = none -> seen.clear();
      Worker scheduler = tasks.worker().handle(report, reporter).schedule(report, null, new JobOptions().setEvery(LATER));
      scheduler.call(report, null);
      assert seen.isEmpty();
      scheduler.start();
      while (!tasks.cancel("report")) {
        Thread.sleep(10);
      }
      scheduler.close();
      assert scheduler.getState() == HQueueSubscriber.State.STOPPED;
    }
  }

  private static void recordTasks() throws HQueueException {
    JsonCodec.Writer writer = new MailCodec()::write;
    JsonCodec.Reader reader = new MailCodec()::read;
    try (Tasks tasks = Tasks.builder("recorded", JsonCodec.of(writer, reader)).build(); Recording recording = tasks.record()) {
      Task<Mail> send = tasks.define("send", Mail.class);
      Mail mail = new Mail("ann");
      send.enqueue(mail, new JobOptions().setKey("k").setName("n").setIfPending(IfPending.KEEP).setDelay(LATER).setHeader("h", "v"));
      assert recording.getArguments(send).equals(List.of(mail));
      Job job = recording.getJobs().get(0);
      assert List.of(job.getTask(), job.getKey(), job.getName(), job.getDelay()).equals(List.of(send.getName(), "k", "n", LATER));
      assert job.getMessage().getText().equals("{\"to\":\"ann\"}");
      assert keeps(job.getIfPending());
      assert send.enqueue(mail, new JobOptions().setDeliverAt(DUE)).getDeliverAt().equals(DUE);
      assert send.enqueue(mail, new JobOptions().setName("every").setEvery(LATER)).getEvery().equals(LATER);
      Job cron = send.enqueue(mail, new JobOptions().setName("cron").setCron(LEAP_DAY).setTimeZone(ZONE));
      assert cron.getCron().equals(LEAP_DAY) && cron.getTimeZone().equals(ZONE);
      assert tasks.cancel("n", "k");
      Recording.Cancellation cancellation = recording.getCancellations().get(0);
      assert cancellation.getName().equals("n") && cancellation.getKey().equals("k");
    }
  }

  /** A switch expression without a default stops compiling if the enum grows. */
  private static boolean keeps(IfPending choice) {
    return switch (choice) {
      case REPLACE -> false;
      case KEEP -> true;
    };
  }
}
