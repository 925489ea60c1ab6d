import com.etao.hadoop.hbase.queue.HQueueSubscriber.State;
import com.etao.hadoop.hbase.queue.tasks.Worker;
import jakarta.annotation.PreDestroy;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.context.ApplicationEventPublisher;

/** The bean behind a task. Its job lasts until the worker is draining, which must happen before this bean is destroyed. */
public class Mailer {
  private final ObjectProvider<Worker> workers;
  private final ApplicationEventPublisher events;
  private volatile int sent;

  Mailer(ObjectProvider<Worker> workers, ApplicationEventPublisher events) {
    this.events = events;
    this.workers = workers;
  }

  void send(Mail mail) throws InterruptedException {
    Worker worker = workers.getObject();
    System.out.println("mailing " + mail.to);
    while (worker.getState() != State.STOPPING) {
      Thread.sleep(10);
    }
    events.publishEvent(mail);
    sent++;
  }

  @PreDestroy
  void destroy() {
    System.out.println("the mailer closes after " + sent + " mail");
  }
}
