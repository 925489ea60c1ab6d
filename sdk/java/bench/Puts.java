import com.etao.hadoop.hbase.queue.HQueue;
import com.etao.hadoop.hbase.queue.Message;
import com.etao.hadoop.hbase.queue.Queue;
import java.io.BufferedInputStream;
import java.io.DataInputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.URI;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Locale;
import java.util.Random;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.function.ToDoubleFunction;

/**
 * Measures the CPU time and the rate of the blocking put of 1 KiB, beside the same bytes on a plain socket. It prints the medians of
 * alternating rounds as JSON. Usage: Puts HOST:PORT [SECONDS_PER_ROUND]
 */
public class Puts {
  private static final String QUEUE = "q";
  private static final int PARTITIONS = 4;
  private static final int THREADS = 16;
  private static final int ROUNDS = 5;
  /** The process's CPU time advances in steps of 10 ms, and one thread uses only about 100 ms of it per second. */
  private static final double DEFAULT_ROUND_SECONDS = 2;
  /** HotSpot fully optimises a method after about 15,000 calls, and then needs time to compile it. */
  private static final long WARM_UP_PUTS = 50_000;
  private static final byte[] VALUE = new byte[1024];
  private static final ExecutorService POOL = Executors.newFixedThreadPool(THREADS);

  private interface Put {
    void run() throws Exception;
  }

  private record Measurement(long puts, long cpuNanos, long elapsedNanos) {
    double cpuMicrosPerPut() {
      return cpuNanos / 1e3 / puts;
    }

    double putsPerSecond() {
      return puts * 1e9 / elapsedNanos;
    }
  }

  private record Round(Measurement sdk, Measurement socket) {}

  /** Writes a prepared request and reads the reply, without a timeout and without decoding it. */
  private static final class PlainPut implements Put {
    private final byte[] request;
    private final byte[] reply = new byte[4096];
    private final OutputStream out;
    private final DataInputStream in;

    PlainPut(String address, byte[] request) throws IOException {
      URI broker = URI.create("hqueue://" + address);
      Socket socket = new Socket(broker.getHost(), broker.getPort());
      socket.setTcpNoDelay(true);
      this.request = request;
      out = socket.getOutputStream();
      in = new DataInputStream(new BufferedInputStream(socket.getInputStream()));
    }

    @Override
    public void run() throws IOException {
      out.write(request);
      in.readFully(reply, 0, in.readInt());
    }

    /** A reply has a version, the method's name, a sequence number, and a field's type and id. The id is 0 for a result. */
    void check() throws IOException {
      run();
      ByteBuffer fields = ByteBuffer.wrap(reply);
      int nameBytes = fields.getInt(Integer.BYTES);
      if (fields.getShort(3 * Integer.BYTES + nameBytes + Byte.BYTES) != 0) {
        throw new IOException("the broker has refused the put on a plain socket");
      }
    }
  }

  public static void main(String[] args) throws Exception {
    String address = args[0];
    double seconds = args.length > 1 ? Double.parseDouble(args[1]) : DEFAULT_ROUND_SECONDS;
    new Random(1).nextBytes(VALUE);
    try (Queue queue = HQueue.builder(QUEUE).connect(address).build()) {
      queue.createIfMissing(PARTITIONS, Duration.ofHours(1));
      List<Put> withSdk = Collections.nCopies(THREADS, () -> put(queue));
      List<Put> withSocket = plainPuts(address);
      warmUp(withSdk);
      warmUp(withSocket);
      String alone = compare(withSdk.subList(0, 1), withSocket.subList(0, 1), seconds);
      String together = compare(withSdk, withSocket, seconds);
      System.out.println("{\"callers_1\": " + alone + ",\n \"callers_" + THREADS + "\": " + together + "}");
    } finally {
      POOL.shutdownNow();
    }
  }

  private static void put(Queue queue) throws Exception {
    queue.put(new Message("t", VALUE));
  }

  private static List<Put> plainPuts(String address) throws Exception {
    byte[] request = captureRequest();
    List<Put> puts = new ArrayList<>();
    for (int thread = 0; thread < THREADS; thread++) {
      PlainPut put = new PlainPut(address, request);
      put.check();
      puts.add(put);
    }
    return puts;
  }

  /** Lets the SDK put to a listener that never answers, and returns the frame that it has sent. */
  private static byte[] captureRequest() throws Exception {
    try (ServerSocket listener = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"));
        Queue queue = HQueue.builder(QUEUE).connect("127.0.0.1:" + listener.getLocalPort()).build()) {
      POOL.submit(() -> {
        put(queue);
        return null;
      });
      try (Socket socket = listener.accept()) {
        DataInputStream in = new DataInputStream(socket.getInputStream());
        int length = in.readInt();
        if (length < VALUE.length) {
          throw new IOException("the SDK's first frame is not the put");
        }
        return ByteBuffer.allocate(Integer.BYTES + length).putInt(length).put(in.readNBytes(length)).array();
      }
    }
  }

  private static void warmUp(List<Put> puts) throws Exception {
    long count = 0;
    while (count < WARM_UP_PUTS) {
      count += measure(puts, 1).puts();
    }
  }

  private static String compare(List<Put> withSdk, List<Put> withSocket, double seconds) throws Exception {
    List<Round> rounds = new ArrayList<>();
    for (int round = 0; round < ROUNDS; round++) {
      rounds.add(new Round(measure(withSdk, seconds), measure(withSocket, seconds)));
    }
    return String.format(Locale.ROOT,
        "{\"cpu_us\": %.1f, \"puts_per_second\": %.0f, \"socket_cpu_us\": %.1f, \"socket_puts_per_second\": %.0f, \"cpu_over_socket\": %.2f}",
        median(rounds, round -> round.sdk().cpuMicrosPerPut()),
        median(rounds, round -> round.sdk().putsPerSecond()),
        median(rounds, round -> round.socket().cpuMicrosPerPut()),
        median(rounds, round -> round.socket().putsPerSecond()),
        median(rounds, round -> round.sdk().cpuMicrosPerPut() / round.socket().cpuMicrosPerPut()));
  }

  /** Repeats each put on its own thread. */
  private static Measurement measure(List<Put> puts, double seconds) throws Exception {
    long cpuBefore = cpuNanos();
    long start = System.nanoTime();
    long end = start + (long) (seconds * 1e9);
    List<Callable<Long>> loops = new ArrayList<>();
    for (Put put : puts) {
      loops.add(() -> repeat(put, end));
    }
    long count = 0;
    for (Future<Long> loop : POOL.invokeAll(loops)) {
      count += loop.get();
    }
    long elapsed = System.nanoTime() - start;
    return new Measurement(count, cpuNanos() - cpuBefore, elapsed);
  }

  private static long repeat(Put put, long end) throws Exception {
    long count = 0;
    while (System.nanoTime() - end < 0) {
      put.run();
      count++;
    }
    return count;
  }

  private static double median(List<Round> rounds, ToDoubleFunction<Round> figure) {
    return rounds.stream().mapToDouble(figure).sorted().toArray()[rounds.size() / 2];
  }

  private static long cpuNanos() {
    return ProcessHandle.current().info().totalCpuDuration().orElseThrow().toNanos();
  }
}
