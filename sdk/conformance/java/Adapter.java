import static java.nio.charset.StandardCharsets.UTF_8;

import com.etao.hadoop.hbase.queue.BatchException;
import com.etao.hadoop.hbase.queue.BusyException;
import com.etao.hadoop.hbase.queue.HQueue;
import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.HQueueSubscriber;
import com.etao.hadoop.hbase.queue.Message;
import com.etao.hadoop.hbase.queue.Producer;
import com.etao.hadoop.hbase.queue.PutOptions;
import com.etao.hadoop.hbase.queue.PutResult;
import com.etao.hadoop.hbase.queue.Queue;
import com.etao.hadoop.hbase.queue.QueueScanner;
import com.etao.hadoop.hbase.queue.RejectException;
import com.etao.hadoop.hbase.queue.Scan;
import com.etao.hadoop.hbase.queue.Subscription;
import java.io.BufferedReader;
import java.io.FileDescriptor;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;

/** Drives the Java SDK for the conformance suite, as ../README.md specifies. */
public class Adapter {
  private static final BufferedReader INPUT = new BufferedReader(new InputStreamReader(System.in, UTF_8));
  private static final PrintStream OUTPUT = new PrintStream(new FileOutputStream(FileDescriptor.out), false, UTF_8);
  /** How often each value has been handled. */
  private static final Map<String, Integer> HANDLED = new ConcurrentHashMap<>();

  public static void main(String[] args) throws IOException {
    try (Queue queue = new HQueue(args[1])) {
      switch (args[0]) {
        case "put": put(queue); break;
        case "produce": produce(queue); break;
        case "scan": scan(queue); break;
        case "listen": listen(queue.subscribe(subscription(args), Adapter::handle)); break;
        case "listen-batch": listen(queue.subscribeBatches(subscription(args), Adapter::handleBatch)); break;
        default: throw new IllegalArgumentException("unknown command " + args[0]);
      }
    } catch (HQueueException error) {
      print("fatal", code(error));
      System.exit(1);
    }
  }

  private static void put(Queue queue) throws IOException {
    for (String line; (line = INPUT.readLine()) != null;) {
      String[] words = line.split(" ", -1);
      Message message = message(words);
      PutOptions options = new PutOptions();
      for (String word : Arrays.copyOfRange(words, 3, words.length)) {
        String[] option = word.split("=", 2);
        switch (option[0]) {
          case "idempotency": options.setIdempotencyKey(option[1]); break;
          case "delay": options.setDelay(Duration.ofMillis(Long.parseLong(option[1]))); break;
          case "header": message = message.withHeader(option[1].split("=", 2)[0], option[1].split("=", 2)[1]); break;
          default: throw new IllegalArgumentException("unknown option " + word);
        }
      }
      try {
        report(words[2], queue.put(message, options), null);
      } catch (HQueueException error) {
        report(words[2], null, error);
      }
    }
  }

  private static void produce(Queue queue) throws IOException {
    Producer producer = queue.createProducer();
    for (String line; (line = INPUT.readLine()) != null;) {
      String[] words = line.split(" ", -1);
      producer.send(message(words)).whenComplete((result, error) -> report(words[2], result, (HQueueException) error));
    }
    try {
      producer.close();
    } catch (HQueueException error) {
      System.err.println("a message failed, as printed above: " + error);
    }
  }

  private static void scan(Queue queue) throws HQueueException {
    try (QueueScanner scanner = queue.getQueueScanner(new Scan())) {
      for (Message message; (message = scanner.next()) != null;) {
        print("message", message.getText(), message.getPartition(), message.getId(), text(message.getTopic()), text(message.getKey()));
      }
    }
  }

  private static Subscription subscription(String[] args) {
    return new Subscription(args[2]).setStart("earliest").setConcurrency(Integer.parseInt(args[3]));
  }

  private static void listen(HQueueSubscriber subscriber) throws IOException {
    print("ready");
    System.in.readAllBytes();
    subscriber.close();
    print("closed");
  }

  private static void handleBatch(List<Message> messages) {
    for (int index = 0; index < messages.size(); index++) {
      try {
        handle(messages.get(index));
      } catch (Exception error) {
        throw new BatchException(index, error);
      }
    }
  }

  private static void handle(Message message) throws Exception {
    String value = message.getText();
    print("begin", value, message.getPartition(), message.getId(), text(message.getKey()), message.getAttempt());
    String[] script = value.split("/");
    int turn = HANDLED.merge(value, 1, Integer::sum);
    String step = turn < script.length ? script[turn] : "sleep0";
    switch (step) {
      case "fail": throw new IOException("failed " + script[0]);
      case "busy": throw new BusyException("busy " + script[0]);
      case "reject": throw new RejectException("rejected " + script[0]);
      default: Thread.sleep(Long.parseLong(step.substring("sleep".length())));
    }
    print("done", value);
  }

  private static Message message(String[] words) {
    Message message = new Message(words[0], words[2]);
    return words[1].equals("-") ? message : message.withKey(words[1]);
  }

  private static void report(String value, PutResult result, HQueueException error) {
    if (error == null) {
      print(result.isDuplicate() ? "duplicate" : "ok", value, result.getPartition(), Objects.toString(result.getId(), "-"));
    } else {
      print("error", value, code(error));
    }
  }

  private static String code(HQueueException error) {
    System.err.println(error);
    return error.getCode().compareTo(Code.FORBIDDEN) <= 0 ? error.getCode().name() : "CLIENT";
  }

  private static String text(byte[] bytes) {
    return bytes == null ? "-" : new String(bytes, UTF_8);
  }

  private static void print(Object... words) {
    OUTPUT.print(Arrays.stream(words).map(String::valueOf).collect(Collectors.joining(" ", "", "\n")));
    OUTPUT.flush();
  }
}
