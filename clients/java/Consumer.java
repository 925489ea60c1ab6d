import com.etao.hadoop.hbase.queue.thrift.generated.HQueueSubscriberService;
import com.etao.hadoop.hbase.queue.thrift.generated.TMessage;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.util.List;
import org.apache.thrift.protocol.TBinaryProtocol;
import org.apache.thrift.server.TThreadPoolServer;
import org.apache.thrift.transport.TServerSocket;

/** Prints every message that a queue pushes. Usage: Consumer [PORT] */
public class Consumer implements HQueueSubscriberService.Iface {
  // Calls for different partitions can arrive in parallel; synchronized keeps their lines apart.
  private synchronized void handle(TMessage m) {
    // getTopic and getValue copy exactly the bytes of the field; bufferForValue().array() may hold more than these.
    System.out.printf("%d\t%d:%d\t", m.getPartitionID(), m.getId().getTimestamp(), m.getId().getSequenceID());
    System.out.writeBytes(m.getTopic());
    System.out.print('\t');
    System.out.writeBytes(m.getValue());
    System.out.print('\n');
  }

  @Override
  public int consumeMessages(List<TMessage> messages) {
    int consumed = 0;
    try {
      for (TMessage m : messages) {
        handle(m);
        consumed++;
      }
    } catch (Exception error) {
      error.printStackTrace();
      return consumed > 0 ? consumed : -1; // Never return 0 after a failure: it acknowledges the whole batch.
    }
    return 0;
  }

  public static void main(String[] args) throws Exception {
    int port = args.length > 0 ? Integer.parseInt(args[0]) : 9500;
    var socket = new TServerSocket(new InetSocketAddress(InetAddress.getLoopbackAddress(), port));
    new TThreadPoolServer(new TThreadPoolServer.Args(socket)
        .processor(new HQueueSubscriberService.Processor<>(new Consumer()))
        .protocolFactory(new TBinaryProtocol.Factory())).serve();
  }
}
