import com.etao.hadoop.hbase.queue.thrift.generated.HQueueSubscriberService;
import com.etao.hadoop.hbase.queue.thrift.generated.TMessage;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.nio.ByteBuffer;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Executors;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import org.apache.thrift.TException;
import org.apache.thrift.server.TThreadPoolServer;
import org.apache.thrift.transport.TServerSocket;

/** A stock thread-pool server whose handler sleeps. Prints its tally as JSON. Usage: Handlers PORT MILLISECONDS CONCURRENCY */
public class Handlers implements HQueueSubscriberService.Iface {
  private final long started = System.nanoTime();
  private final long millis;
  private final Semaphore slots;
  private final Map<Integer, Integer> expected = new HashMap<>();
  private long handled;
  private long repeated;
  private long skipped;
  private long busyNanos;

  Handlers(long millis, int concurrency) {
    this.millis = millis;
    slots = new Semaphore(concurrency, true);
  }

  @Override
  public int consumeMessages(List<TMessage> messages) throws TException {
    // A call keeps its slot, as in a worker pool. Handing it over after each message would leave it idle for a thread wakeup each time.
    slots.acquireUninterruptibly();
    try {
      for (TMessage message : messages) {
        long began = System.nanoTime();
        Thread.sleep(millis);
        ByteBuffer value = message.bufferForValue();
        record(value.getInt(), value.getInt(), System.nanoTime() - began);
      }
    } catch (InterruptedException error) {
      throw new TException(error);
    } finally {
      slots.release();
    }
    return 0;
  }

  private synchronized void record(int lane, int number, long nanos) {
    int next = expected.getOrDefault(lane, 0);
    if (number < next) {
      repeated++;
      return;
    }
    skipped += number - next;
    expected.put(lane, number + 1);
    handled++;
    busyNanos += nanos;
  }

  private synchronized String tally() {
    return "{\"seconds\":" + (System.nanoTime() - started) / 1e9 + ",\"busy_seconds\":" + busyNanos / 1e9 + ",\"handled\":" + handled
        + ",\"repeated\":" + repeated + ",\"skipped\":" + skipped + "}";
  }

  public static void main(String[] args) throws Exception {
    var handlers = new Handlers(Long.parseLong(args[1]), Integer.parseInt(args[2]));
    Runnable report = () -> System.out.println(handlers.tally());
    report.run();
    Executors.newSingleThreadScheduledExecutor().scheduleAtFixedRate(report, 0, 50, TimeUnit.MILLISECONDS);
    var socket = new TServerSocket(new InetSocketAddress(InetAddress.getLoopbackAddress(), Integer.parseInt(args[0])));
    new TThreadPoolServer(new TThreadPoolServer.Args(socket).processor(new HQueueSubscriberService.Processor<>(handlers))).serve();
  }
}
