package com.etao.hadoop.hbase.queue;

import static com.etao.hadoop.hbase.queue.Fixtures.await;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.etao.hadoop.hbase.queue.HQueueSubscriber.State;
import com.etao.hadoop.hbase.queue.TaskFixtures.Mail;
import com.etao.hadoop.hbase.queue.tasks.HungJobException;
import com.etao.hadoop.hbase.queue.tasks.Task;
import com.etao.hadoop.hbase.queue.tasks.TaskHandler;
import com.etao.hadoop.hbase.queue.tasks.Tasks;
import com.etao.hadoop.hbase.queue.tasks.Worker;
import com.etao.hadoop.hbase.queue.testing.TestBroker;
import java.time.Duration;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.FutureTask;
import java.util.concurrent.Semaphore;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class TaskSlotsTest {
  @RegisterExtension
  static final TestBroker BROKER = new TestBroker();

  private static HQueueClient clientWithOneThread() throws HQueueException {
    return HQueueClient.builder().connect(BROKER.getAddress()).listenerThreads(1).buildClient();
  }

  @Test
  void slotsOutOfRangeAreRefused() {
    assertThrows(IllegalArgumentException.class, () -> new TaskPolicy().withSlots(0));
    assertThrows(IllegalArgumentException.class, () -> new TaskPolicy().withSlots(10_001));
  }

  @Test
  void ownSlotsAreInAdditionToTheListenerThreads() throws Exception {
    Set<String> started = ConcurrentHashMap.newKeySet();
    TaskHandler.WithMessage<Mail> hold = (argument, message) -> {
      started.add(argument.to);
      await(message::isStopping);
    };
    try (HQueueClient client = clientWithOneThread(); Tasks tasks = TaskFixtures.builder("threads").client(client).build()) {
      Task<Mail> export = tasks.define("export", Mail.class);
      Task<Mail> reset = tasks.define("reset", Mail.class, new TaskPolicy().withSlots(2));
      export.enqueue(Mail.to("a"));
      reset.enqueue(Mail.to("b"));
      reset.enqueue(Mail.to("c"));
      Worker worker = tasks.worker().handle(export, hold).handle(reset, hold);
      worker.start();
      await(() -> started.size() == 3);
      assertEquals(State.ACTIVE, worker.getState());
    }
  }

  @Test
  void aHangInOwnSlotsEndsTheWorkerAfterItsOtherJobs() throws Exception {
    Semaphore hang = new Semaphore(0);
    CountDownLatch gate = new CountDownLatch(1);
    try (HQueueClient client = clientWithOneThread(); Tasks tasks = TaskFixtures.builder("hang").client(client).build()) {
      Task<Mail> export = tasks.define("export", Mail.class);
      Task<Mail> stuck = tasks.define("stuck", Mail.class, new TaskPolicy().withSlots(1).withTimeout(Duration.ofSeconds(1)));
      Task<Mail> open = tasks.define("open", Mail.class, new TaskPolicy().withSlots(1));
      Worker worker = tasks.worker().setExitOnHungJob(true);
      worker.handle(stuck, argument -> hang.acquireUninterruptibly());
      worker.handle(open, argument -> gate.countDown());
      worker.handle(export, argument -> {
        stuck.enqueue(argument);
        gate.await();
      });
      export.enqueue(Mail.to("a"));
      FutureTask<HungJobException> ended = TaskFixtures.inBackground(() -> assertThrows(HungJobException.class, worker::run));
      await(() -> worker.getState() == State.REFUSED);
      assertTrue(worker.getLastError().getMessage().contains("task stuck"));
      open.enqueue(Mail.to("b"));
      assertTrue(ended.get().getMessage().contains("stuck"));
      assertEquals(0, gate.getCount());
    } finally {
      hang.release();
    }
  }
}
