import com.etao.hadoop.hbase.queue.thrift.generated.HQueueService;
import com.etao.hadoop.hbase.queue.thrift.generated.TMessage;
import java.util.ArrayList;
import javax.net.ssl.SSLSocket;
import org.apache.thrift.protocol.TBinaryProtocol;
import org.apache.thrift.transport.TSocket;

/**
 * Puts messages over TLS. Usage: TlsProducer HOST:PORT QUEUE TOPIC VALUE...
 * Reads HQUEUE_TLS_CA and HQUEUE_TOKEN from the environment.
 */
public class TlsProducer {
  public static void main(String[] args) throws Exception {
    int colon = args[0].lastIndexOf(':');
    var factory = Pem.context(System.getenv("HQUEUE_TLS_CA")).getSocketFactory();
    var socket = (SSLSocket) factory.createSocket(args[0].substring(0, colon), Integer.parseInt(args[0].substring(colon + 1)));
    // Verifies the host name, which TSSLTransportFactory of libthrift 0.20 does not.
    var parameters = socket.getSSLParameters();
    parameters.setEndpointIdentificationAlgorithm("HTTPS");
    socket.setSSLParameters(parameters);

    var messages = new ArrayList<TMessage>();
    for (int n = 3; n < args.length; n++) {
      messages.add(new TMessage(Producer.bytes(args[2]), Producer.bytes(args[n])));
    }
    try (var transport = new TSocket(socket)) {
      var client = new HQueueService.Client(new TBinaryProtocol(transport));
      client.authenticate(System.getenv("HQUEUE_TOKEN")); // once per connection
      client.putMessages(Producer.bytes(args[1]), messages);
    }
  }
}
