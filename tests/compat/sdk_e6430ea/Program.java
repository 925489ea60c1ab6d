import static java.nio.charset.StandardCharsets.UTF_8;

import com.etao.hadoop.hbase.queue.*;
import com.etao.hadoop.hbase.queue.tasks.*;
import java.time.Duration;

/** A program that uses what commit e6430ea added to the Java SDK. Run it with assertions enabled. Frozen: do not edit. */
public final class Program {
  private record Mail(String to) {}

  private static final JsonCodec CODEC = JsonCodec.of(
      mail -> ("{\"to\":\"" + ((Mail) mail).to() + "\"}").getBytes(UTF_8),
      (json, type) -> new Mail(new String(json, UTF_8).split("\"")[3]));

  /** HQUEUE_CONNECT names a broker. */
  public static void main(String[] arguments) throws Exception {
    try (Tasks tasks = Tasks.builder("jobs", CODEC).partitions(1).dedupWindow(Duration.ofHours(1)).lossyArguments(true).build()) {
      Task<Mail> send = tasks.define("send", Mail.class, new TaskPolicy().withSlots(1));
      Job job = enqueue(tasks, send);
      Worker worker = tasks.worker();
      worker.handle(send, mail -> worker.close()).run();
      checkSuccess(tasks, job);
    }
  }

  private static Job enqueue(Tasks tasks, Task<Mail> send) throws HQueueException {
    Job delayed = send.enqueue(new Mail("later"), new JobOptions().setDelay(Duration.ofHours(1)));
    assert tasks.status(delayed.jobId()).getDueAt() != null;

    JobOptions once = new JobOptions().setIdempotencyKey("order-17");
    Job job = send.enqueue(new Mail("ann"), once);
    assert !job.isDuplicate();
    assert send.enqueue(new Mail("ann"), once).isDuplicate();
    assert job.jobId().equals(job.getReceipt().jobId());
    JobStatus status = tasks.status(job.jobId());
    assert status.getState().equals("queued") : status;
    assert status.getReason().equals("no_subscriber") : status;
    assert job.explain().getOutcomeReason().equals("no_subscriber");
    return job;
  }

  private static void checkSuccess(Tasks tasks, Job job) throws HQueueException {
    JobStatus status;
    do {
      status = tasks.status(job.jobId());
    } while (status.getState().equals("running"));
    assert status.getState().equals("succeeded") : status;
    assert status.getAttempts() == 1 : status;
    assert status.getError() == null : status;
    assert status.getWorker() != null : status;
    assert status.getSubscriber().equals("tasks") : status;
    assert !status.getFinishedAt().isBefore(status.getStartedAt()) : status;
    assert job.explain().getOutcome().equals("succeeded");
  }
}
