import ch.qos.logback.classic.Logger;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.core.AppenderBase;
import com.etao.hadoop.hbase.queue.HQueue;
import com.etao.hadoop.hbase.queue.HQueueClient;
import com.etao.hadoop.hbase.queue.HQueueSubscriber;
import com.etao.hadoop.hbase.queue.Message;
import com.etao.hadoop.hbase.queue.Producer;
import com.etao.hadoop.hbase.queue.Subscription;
import com.etao.hadoop.hbase.queue.tasks.Task;
import jakarta.annotation.PreDestroy;
import java.io.IOException;
import org.slf4j.LoggerFactory;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Import;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;

/** A service that sends from requests, from a log appender and while its beans are destroyed. */
@EnableAutoConfiguration
@Import({Queues.class, Consumers.class, Mailer.class, Audit.class})
@RestController
public class Shop {
  private final Producer invoices;
  /** It has a client of its own, so only the SDK's shutdown hook could stop it during a request. */
  private final HQueueSubscriber bystander;
  private final Task<Mail> sendMail;

  Shop(HQueueClient hqueue, Producer invoices, Task<Mail> sendMail) throws IOException {
    this.sendMail = sendMail;
    this.invoices = invoices;
    bystander = new HQueue("orders").subscribe(new Subscription("bystander"), order -> { });
    Producer logs = hqueue.queue("logs").createProducer();
    AppenderBase<ILoggingEvent> shipper = new AppenderBase<>() {
      @Override
      protected void append(ILoggingEvent event) {
        logs.send(new Message("log", event.getFormattedMessage())).join();
      }
    };
    shipper.start();
    ((Logger) LoggerFactory.getLogger("com.etao")).addAppender(shipper);
  }

  public static void main(String[] arguments) {
    SpringApplication.run(Shop.class, arguments);
    System.out.println("the shop is ready");
  }

  @GetMapping("/send")
  void send() {
    invoices.send(new Message("t", "outage"));
  }

  @GetMapping("/mail")
  void mail() throws IOException {
    sendMail.enqueue(Mail.to("a@example.com"));
  }

  /** Continues when standard input has ended and the SDK's shutdown hook is not running. */
  @GetMapping("/slow")
  String slow() throws IOException, InterruptedException {
    // It may still be reconnecting after the broker's restart.
    while (!bystander.getState().name().equals("ACTIVE")) {
      Thread.sleep(10);
    }
    System.out.println("the slow request has begun");
    System.in.readAllBytes();
    for (Thread thread : Thread.getAllStackTraces().keySet()) {
      if (thread.getName().equals("hqueue-shutdown")) {
        thread.join();
      }
    }
    invoices.send(new Message("t", "request"));
    return bystander.getState().name();
  }

  @PreDestroy
  void destroy() {
    invoices.send(new Message("t", "bean"));
  }
}
