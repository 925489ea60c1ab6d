import com.etao.hadoop.hbase.queue.HQueueSubscriber.State;
import com.etao.hadoop.hbase.queue.tasks.Worker;
import jakarta.annotation.PreDestroy;
import org.springframework.beans.factory.ObjectProvider;

/** The bean behind a task. Its job lasts until the worker is draining, which must happen before this bean is destroyed. */
public class Mailer {
  private final ObjectProvider<Worker> workers;
  private volatile int sent;

  Mailer(ObjectProvider<Worker> workers) {
    this.workers = workers;
  }

  void send(Mail mail) throws InterruptedException {
    Worker worker = workers.getObject();
    System.out.println("mailing " + mail.to);
    while (worker.getState() != State.STOPPING) {
      Thread.sleep(10);
    }
    sent++;
  }

  @PreDestroy
  void destroy() {
    System.out.println("the mailer closes after " + sent + " mail");
  }
}
