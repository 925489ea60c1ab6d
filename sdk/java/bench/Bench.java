import static java.nio.charset.StandardCharsets.UTF_8;

import com.etao.hadoop.hbase.queue.HQueue;
import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.HQueueSubscriber;
import com.etao.hadoop.hbase.queue.Message;
import com.etao.hadoop.hbase.queue.Producer;
import com.etao.hadoop.hbase.queue.Queue;
import com.etao.hadoop.hbase.queue.Subscription;
import java.io.IOException;
import java.util.Arrays;
import java.util.Locale;
import java.util.Random;
import java.util.UUID;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.LongAdder;

/** Measures batched 1 KiB puts, and how busy a subscriber keeps 5 ms listeners. Usage: Bench HOST:PORT [SECONDS] */
public class Bench {
  private static final int CONCURRENCY = 32;
  private static final int HANDLER_MS = 5;
  private static final int WARM_UP_SECONDS = 2;

  private static String address;
  private static int seconds;

  private interface Scenario {
    String run(Queue queue) throws Exception;
  }

  public static void main(String[] args) throws Exception {
    address = args[0];
    seconds = args.length > 1 ? Integer.parseInt(args[1]) : 5;
    System.out.println(String.join(",\n ",
        "{\"put_1k\": " + measure(32, queue -> put(queue, false)),
        "\"put_1k_keyed\": " + measure(32, queue -> put(queue, true)),
        "\"handlers_partition\": " + measure(CONCURRENCY, queue -> listen(queue, "partition")),
        "\"handlers_key_one_partition\": " + measure(1, queue -> listen(queue, "key")) + "}"));
  }

  private static String measure(int partitions, Scenario scenario) throws Exception {
    String name = "java-bench-" + UUID.randomUUID();
    command("create", name, "--partitions", Integer.toString(partitions), "--ttl", "1h");
    try (Queue queue = HQueue.builder(name).connect(address).build()) {
      return scenario.run(queue);
    } finally {
      command("disable", name);
      command("drop", name, "--yes");
    }
  }

  private static String put(Queue queue, boolean keyed) throws Exception {
    try (Producer producer = queue.createProducer()) {
      putFor(producer, keyed, WARM_UP_SECONDS);
      return String.format(Locale.ROOT, "{\"messages_per_second\": %.0f}", putFor(producer, keyed, seconds));
    }
  }

  private static double putFor(Producer producer, boolean keyed, int duration) throws HQueueException {
    byte[] value = new byte[1024];
    new Random(1).nextBytes(value);
    long start = System.nanoTime();
    long count = 0;
    while (count % 256 != 0 || System.nanoTime() - start < TimeUnit.SECONDS.toNanos(duration)) {
      Message message = new Message("t", value);
      producer.send(keyed ? message.withKey("key-" + count % 10_000) : message);
      count++;
    }
    producer.flush();
    return count * 1e9 / (System.nanoTime() - start);
  }

  /** Utilization is the time spent in listeners over the time available, so it does not depend on how far a sleep overshoots. */
  private static String listen(Queue queue, String ordering) throws Exception {
    try (Producer producer = queue.createProducer()) {
      int backlog = 2 * (WARM_UP_SECONDS + seconds) * CONCURRENCY * 1000 / HANDLER_MS;
      for (int n = 0; n < backlog; n++) {
        producer.send(new Message("t", new byte[1024]).withKey("key-" + n % 10_000));
      }
    }
    LongAdder handled = new LongAdder();
    LongAdder busyNanos = new LongAdder();
    Subscription subscription = new Subscription("bench").setStart("earliest").setOption("ordering", ordering).setConcurrency(CONCURRENCY);
    try (HQueueSubscriber subscriber = queue.subscribe(subscription, message -> {
      long start = System.nanoTime();
      Thread.sleep(HANDLER_MS);
      busyNanos.add(System.nanoTime() - start);
      handled.increment();
    })) {
      TimeUnit.SECONDS.sleep(WARM_UP_SECONDS);
      handled.reset();
      busyNanos.reset();
      long start = System.nanoTime();
      TimeUnit.SECONDS.sleep(seconds);
      double elapsed = System.nanoTime() - start;
      double rate = handled.sum() * 1e9 / elapsed;
      return String.format(Locale.ROOT, "{\"concurrency\": %d, \"messages_per_second\": %.0f, \"share_of_ideal\": %.3f, \"utilization\": %.3f}",
          CONCURRENCY, rate, rate * HANDLER_MS / 1000 / CONCURRENCY, busyNanos.sum() / elapsed / CONCURRENCY);
    }
  }

  private static void command(String... arguments) throws Exception {
    ProcessBuilder builder = new ProcessBuilder(System.getenv().getOrDefault("HQUEUE_BIN", "hqueue")).redirectErrorStream(true);
    builder.command().addAll(Arrays.asList(arguments));
    builder.environment().put("HQUEUE_CONNECT", address);
    Process process = builder.start();
    String output = new String(process.getInputStream().readAllBytes(), UTF_8);
    if (process.waitFor() != 0) {
      throw new IOException(output);
    }
  }
}
