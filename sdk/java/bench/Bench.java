import static java.nio.charset.StandardCharsets.UTF_8;

import com.etao.hadoop.hbase.queue.HQueue;
import com.etao.hadoop.hbase.queue.HQueueClient;
import com.etao.hadoop.hbase.queue.HQueueException;
import com.etao.hadoop.hbase.queue.HQueueSubscriber;
import com.etao.hadoop.hbase.queue.Message;
import com.etao.hadoop.hbase.queue.Producer;
import com.etao.hadoop.hbase.queue.Queue;
import com.etao.hadoop.hbase.queue.Subscription;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.Random;
import java.util.UUID;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.LongAdder;
import java.util.concurrent.locks.LockSupport;
import java.util.function.IntToLongFunction;
import java.util.stream.IntStream;

/**
 * Measures batched 1 KiB puts, and how busy a subscriber keeps 5 ms listeners. With {@code spread}, it instead compares single messages over
 * 128 queues and over 128 partitions. Usage: Bench HOST:PORT [SECONDS [spread [MESSAGES_PER_SECOND]]]
 */
public class Bench {
  private static final int CONCURRENCY = 32;
  private static final int HANDLER_MS = 5;
  private static final int WARM_UP_SECONDS = 2;
  private static final int SPREAD = 128;

  private static String address;
  private static int seconds;

  private interface Scenario {
    String run(Queue queue) throws Exception;
  }

  public static void main(String[] args) throws Exception {
    address = args[0];
    seconds = args.length > 1 ? Integer.parseInt(args[1]) : 5;
    if (args.length > 2 && args[2].equals("spread")) {
      int rate = args.length > 3 ? Integer.parseInt(args[3]) : 5000;
      System.out.println("{\"partitions_128\": " + spread(1, rate) + ",\n \"queues_128\": " + spread(SPREAD, rate) + "}");
      return;
    }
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
      drop(name);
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

  /** Sends at a fixed rate, and measures from the time at which a message was due until its listener runs. */
  private static String spread(int queues, int rate) throws Exception {
    int warmUp = 2 * WARM_UP_SECONDS * rate;
    long[] arrivals = new long[warmUp + seconds * rate];
    CountDownLatch missing = new CountDownLatch(arrivals.length);
    List<String> names = new ArrayList<>();
    try (HQueueClient client = HQueueClient.builder().connect(address).buildClient()) {
      List<Producer> producers = new ArrayList<>();
      while (names.size() < queues) {
        String name = "java-bench-" + UUID.randomUUID();
        Queue queue = client.queue(name);
        queue.createIfMissing(SPREAD / queues, Duration.ofHours(1));
        names.add(name);
        producers.add(queue.createProducer());
        queue.subscribe(new Subscription("bench").setStart("earliest"), message -> {
          int n = ByteBuffer.wrap(message.getValue()).getInt();
          if (arrivals[n] == 0) {
            arrivals[n] = System.nanoTime();
            missing.countDown();
          }
        });
      }
      byte[] value = new byte[1024];
      new Random(1).nextBytes(value);
      long start = System.nanoTime();
      IntToLongFunction due = n -> start + n * 1_000_000_000L / rate;
      long cpuBefore = 0;
      for (int n = 0; n < arrivals.length; n++) {
        cpuBefore = n == warmUp ? cpuNanos() : cpuBefore;
        while (due.applyAsLong(n) > System.nanoTime()) {
          LockSupport.parkNanos(due.applyAsLong(n) - System.nanoTime());
        }
        producers.get(n % queues).send((short) (n % (SPREAD / queues)), new Message("t", ByteBuffer.wrap(value.clone()).putInt(n).array()));
      }
      if (!missing.await(1, TimeUnit.MINUTES)) {
        throw new IOException(missing.getCount() + " messages did not arrive");
      }
      double cpuMicros = (cpuNanos() - cpuBefore) / 1e3 / (seconds * rate);
      long[] nanos = IntStream.range(warmUp, arrivals.length).mapToLong(n -> arrivals[n] - due.applyAsLong(n)).sorted().toArray();
      return String.format(Locale.ROOT, "{\"messages_per_second\": %d, \"p50_ms\": %.2f, \"p99_ms\": %.2f, \"cpu_us_per_message\": %.0f, \"threads\": %d}",
          rate, nanos[nanos.length / 2] / 1e6, nanos[(int) (nanos.length * 0.99)] / 1e6, cpuMicros, Thread.activeCount());
    } finally {
      for (String name : names) {
        drop(name);
      }
    }
  }

  private static long cpuNanos() {
    return ProcessHandle.current().info().totalCpuDuration().orElseThrow().toNanos();
  }

  private static void drop(String name) throws Exception {
    command("disable", name);
    command("drop", name, "--yes");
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
