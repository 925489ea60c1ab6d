import static java.nio.charset.StandardCharsets.UTF_8;

import com.etao.hadoop.hbase.queue.BatchException;
import com.etao.hadoop.hbase.queue.BusyException;
import com.etao.hadoop.hbase.queue.HQueue;
import com.etao.hadoop.hbase.queue.HQueueBuilder;
import com.etao.hadoop.hbase.queue.HQueueClient;
import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.HQueueException.Code;
import com.etao.hadoop.hbase.queue.HQueueSubscriber;
import com.etao.hadoop.hbase.queue.JobStatus;
import com.etao.hadoop.hbase.queue.Message;
import com.etao.hadoop.hbase.queue.Producer;
import com.etao.hadoop.hbase.queue.PullConsumer;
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
import java.io.File;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Collectors;

/** Drives the Java SDK for the conformance suite, as ../README.md specifies. */
public class Adapter {
  static final BufferedReader INPUT = new BufferedReader(new InputStreamReader(System.in, UTF_8));
  private static final AtomicInteger PAUSED_HANDLERS = new AtomicInteger();
  private static final PrintStream OUTPUT = new PrintStream(new FileOutputStream(FileDescriptor.out), false, UTF_8);
  /** How often each value has been handled. */
  private static final Map<String, Integer> HANDLED = new ConcurrentHashMap<>();

  public static void main(String[] args) throws IOException, InterruptedException {
    if (args[0].equals("tasks")) {
      TasksCommand.run(args);
      return;
    }
    if (args[0].equals("calls")) {
      new Calls(args).interpret();
      // A subscriber would keep the JVM running.
      System.exit(0);
    }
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
      System.err.println(error);
      print("fatal", code(error));
      System.exit(1);
    }
  }

  /** The command {@code calls}. */
  private static final class Calls {
    private final HQueueClient client;
    private final Map<String, HQueueSubscriber> subscribers = new ConcurrentHashMap<>();
    private volatile Producer producer;
    private volatile PullConsumer pull;
    private volatile QueueScanner scanner;

    Calls(String[] args) throws HQueueException {
      HQueueBuilder builder = builder();
      client = (args.length > 1 ? builder.listenerThreads(Integer.parseInt(args[1])) : builder).buildClient();
    }

    private static HQueueBuilder builder() {
      return HQueueClient.builder().fromEnvironment().onError(error -> {
        print("callback", code(error));
        throw new IllegalStateException("the callback fails on purpose");
      });
    }

    void interpret() throws IOException {
      Map<String, Executor> callers = new HashMap<>();
      for (String line; (line = INPUT.readLine()) != null;) {
        String[] words = line.split(" ");
        callers.computeIfAbsent(words[0], caller -> Executors.newSingleThreadExecutor()).execute(() -> {
          try {
            print(("return " + words[0] + " " + call(words[1], Arrays.copyOfRange(words, 2, words.length))).trim());
          } catch (HQueueException error) {
            print("raise", words[0], code(error));
          } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
          }
        });
      }
    }

    private Object call(String name, String[] args) throws HQueueException, InterruptedException {
      switch (name) {
        case "create": client.queue(args[0]).createIfMissing(Integer.parseInt(args[1]), Duration.ofDays(1)); break;
        case "lag": return client.queue(args[0]).getLag(args[1]).getMessages();
        case "put": return client.queue(args[0]).put(new Message("t", args[1])).jobId();
        case "status": return describe(client.queue(args[0]).getJobStatus(args[1], args.length > 2 ? args[2] : null));
        case "producer":
          producer = (args.length > 1 ? builder().bufferBytes(Long.parseLong(args[1])).buildClient() : client).queue(args[0]).createProducer();
          break;
        case "send": send(args); break;
        case "flush":
          if (args.length > 0) {
            producer.flush(millis(args[0]));
          } else {
            producer.flush();
          }
          break;
        case "close":
          if (args.length > 0) {
            producer.close(millis(args[0]));
          } else {
            producer.close();
          }
          break;
        case "subscribe": subscribers.put(args[1], client.queue(args[0]).subscribe(withOptions(args), Adapter::handle)); break;
        case "state": return state(subscribers.get(args[0]));
        case "run": client.run(); break;
        case "pull": pull = client.queue(args[0]).createPullConsumer(withOptions(args).setStart("earliest")); break;
        case "scanner": pull = null; scanner = client.queue(args[0]).getQueueScanner(new Scan()); break;
        case "next": return next();
        case "commit": pull.commit(); break;
        default: throw new IllegalArgumentException("unknown call " + name);
      }
      return "";
    }

    /** The SDK reports a send that was not accepted through its future. */
    private void send(String[] args) throws HQueueException {
      Message message = new Message("t", args[0]);
      CompletableFuture<PutResult> sent = args.length > 1 ? producer.send(message, millis(args[1])) : producer.send(message);
      HQueueException early = (HQueueException) sent.handle((result, error) -> error).getNow(null);
      if (early != null && code(early).equals("CLIENT")) {
        throw early;
      }
      sent.whenComplete((result, error) -> report(args[0], result, (HQueueException) error));
    }

    private String next() throws HQueueException {
      Message message = pull == null ? scanner.next() : pull.next(Duration.ofDays(1));
      return message == null ? "-" : new String(message.getValue(), 0, Math.min(32, message.getValue().length), UTF_8);
    }

    private static String state(HQueueSubscriber subscriber) {
      return subscriber.getState() + " " + (subscriber.getLastError() == null ? "-" : code(subscriber.getLastError()));
    }

    private static Subscription withOptions(String[] args) {
      Map<String, String> options = Arrays.stream(args).skip(2).map(word -> word.split("=", 2)).collect(Collectors.toMap(pair -> pair[0], pair -> pair[1]));
      Subscription subscription = new Subscription(args[1], options.containsKey("topic") ? Set.of(options.get("topic")) : null);
      if (options.containsKey("concurrency")) {
        subscription.setConcurrency(Integer.parseInt(options.get("concurrency")));
      }
      if (options.containsKey("ordering")) {
        subscription.setOption("ordering", options.get("ordering"));
      }
      return subscription.setStart(options.get("start"));
    }

    private static Duration millis(String number) {
      return Duration.ofMillis(Long.parseLong(number));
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
    follow(message.getText(), message);
  }

  static void follow(String value, Message message) throws Exception {
    print("begin", value, message.getPartition(), message.getId(), text(message.getKey()), message.getAttempt());
    String[] script = value.split("/");
    int turn = HANDLED.merge(value, 1, Integer::sum);
    String step = turn < script.length ? script[turn] : "sleep0";
    String[] parts = step.split("(?<=\\D)(?=\\d)");
    switch (parts[0]) {
      case "fail": throw new IOException("failed " + script[0]);
      case "busy":
        throw parts.length == 1 ? new BusyException("busy") : new BusyException("busy " + script[0], Duration.ofMillis(Long.parseLong(parts[1])));
      case "until": awaitGate(value, message, parts[1]); break;
      case "hang": hang(parts[1]); break;
      case "show": print("may-have-run", value, message.mayHaveRun()); break;
      case "last":
        print("last-attempt", value, message.isLastAttempt());
        throw new IOException("failed " + script[0]);
      case "id": print("job-id", value, message.jobId()); break;
      case "reject": throw new RejectException("rejected " + script[0]);
      default: Thread.sleep(Long.parseLong(parts[1]));
    }
    print("done", value);
  }

  private static void awaitGate(String value, Message message, String gate) {
    while (!new File(System.getenv("GATES"), gate).exists()) {
      if (message.isAbandoned() || message.isStopping()) {
        print(message.isAbandoned() ? "abandoned" : "stopping", value);
        throw new BusyException("interrupted");
      }
      pauseAtGate();
    }
  }

  /** Together, the handlers poll at most 500 times per second. Hundreds of them would otherwise keep the cores busy. */
  private static void pauseAtGate() {
    long pauseMs = Math.max(20, 2 * PAUSED_HANDLERS.incrementAndGet());
    LockSupport.parkNanos(Duration.ofMillis(pauseMs).toNanos());
    PAUSED_HANDLERS.decrementAndGet();
  }

  private static void hang(String gate) {
    while (!new File(System.getenv("GATES"), gate).exists()) {
      Thread.interrupted();
      pauseAtGate();
    }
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

  static String describe(JobStatus status) {
    return String.join(" ", status.getState(), Objects.toString(status.getReason(), "-"), String.valueOf(status.getAttempts()),
        time(status.getStartedAt()), time(status.getFinishedAt()), time(status.getDueAt()),
        Objects.toString(status.getWorker(), "-").replace(' ', '_'), Objects.toString(status.getError(), "-"));
  }

  private static String time(Instant time) {
    return time == null ? "-" : String.valueOf(time.toEpochMilli());
  }

  static String code(HQueueException error) {
    return error.getCode().compareTo(Code.FORBIDDEN) <= 0 ? error.getCode().name() : "CLIENT";
  }

  private static String text(byte[] bytes) {
    return bytes == null ? "-" : new String(bytes, UTF_8);
  }

  static void print(Object... words) {
    OUTPUT.print(Arrays.stream(words).map(String::valueOf).collect(Collectors.joining(" ", "", "\n")));
    OUTPUT.flush();
  }
}
