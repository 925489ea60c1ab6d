import com.etao.hadoop.hbase.queue.thrift.generated.HQueueSubscriberService;
import java.io.IOException;
import java.net.InetAddress;
import javax.naming.InvalidNameException;
import javax.naming.ldap.LdapName;
import javax.naming.ldap.Rdn;
import javax.net.ssl.SSLServerSocket;
import javax.net.ssl.SSLSocket;
import org.apache.thrift.server.TThreadPoolServer;
import org.apache.thrift.transport.TServerSocket;
import org.apache.thrift.transport.TSocket;
import org.apache.thrift.transport.TTransport;
import org.apache.thrift.transport.TTransportException;
import org.apache.thrift.transport.TTransportFactory;

/**
 * Prints what brokers push over TLS, and rejects other callers. Usage: TlsConsumer PORT CERT KEY
 * Reads HQUEUE_TLS_CA from the environment.
 */
public class TlsConsumer {
  /** Runs once per connection, in that connection's thread. */
  static class RequireBroker extends TTransportFactory {
    @Override
    public TTransport getTransport(TTransport transport) throws TTransportException {
      var socket = (SSLSocket) ((TSocket) transport).getSocket();
      try {
        socket.startHandshake();
        var subject = new LdapName(socket.getSession().getPeerPrincipal().getName());
        if (!subject.getRdns().contains(new Rdn("OU=hqueue-broker"))) {
          throw new TTransportException("the caller is not a broker");
        }
        return transport;
      } catch (IOException | InvalidNameException error) {
        throw new TTransportException(error);
      }
    }
  }

  public static void main(String[] args) throws Exception {
    var factory = Pem.context(System.getenv("HQUEUE_TLS_CA"), Pem.identity(args[1], args[2])).getServerSocketFactory();
    var socket = (SSLServerSocket) factory.createServerSocket(Integer.parseInt(args[0]), 128, InetAddress.getLoopbackAddress());
    socket.setNeedClientAuth(true);
    new TThreadPoolServer(new TThreadPoolServer.Args(new TServerSocket(socket))
        .inputTransportFactory(new RequireBroker())
        .processor(new HQueueSubscriberService.Processor<>(new Consumer()))).serve();
  }
}
