import com.etao.hadoop.hbase.queue.HQueueSubscriber;
import com.etao.hadoop.hbase.queue.tasks.Worker;
import jakarta.annotation.PreDestroy;
import org.springframework.boot.ApplicationArguments;
import org.springframework.boot.ApplicationRunner;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.event.EventListener;

/** A bean that jobs reach only through events. It depends on the worker, so Spring creates it later and destroys it earlier. */
public class Audit implements ApplicationRunner {
  private final Worker worker;
  private final HQueueSubscriber billing;
  private final ConfigurableApplicationContext context;

  Audit(Worker worker, HQueueSubscriber billing, ConfigurableApplicationContext context) {
    this.worker = worker;
    this.billing = billing;
    this.context = context;
  }

  /** The last step before the application is ready. A child context must neither start nor stop the consumers. */
  @Override
  public void run(ApplicationArguments arguments) {
    new SpringApplicationBuilder(Child.class).parent(context).web(WebApplicationType.NONE).run().close();
    System.out.println("before ready: " + worker.getState() + " " + billing.getState());
  }

  @EventListener
  void on(Mail mail) {
    System.out.println("heard " + mail.to);
  }

  @PreDestroy
  void destroy() {
    System.out.println("the audit closes: " + worker.getState() + " " + billing.getState());
  }

  static class Child {
  }
}
